"""Decode and validate messages, reporting all problems at once with their field paths.

- `decoding`: JSON structure and types.
- `fields`: error kinds, and the formats of names and UIDs.
- `declared_responders`: the responders that a pod declares.
- `misspelled_safety_fields`: misspelled or misplaced fields such as `dryRun`.
- `unknown_fields`: which messages may have other unknown fields, and the advice for those.
- `pod_manifests`: pods that are written as in Kubernetes.
- `hand_published_samples`: observations that do not come from a collector.
"""
