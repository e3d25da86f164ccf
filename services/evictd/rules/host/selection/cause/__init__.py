"""Select the victim of memory or PID pressure by its cause.

Start with `rules`, which has the three rules of docs/operating/choosing-the-victim.md.

- `breach` and `situation` gather its input: what is lacking, what has grown, and what may stop.
- `delays` and `restraints` have the reasons for stopping nothing.
- `starved_rule` replaces the three rules for a starved workload, which `starvation` finds.
- `processes` ends one process of a cause instead of a workload, and `admission` admits causes
  that are no candidates.
- `wording` and `consumers` put the result into sentences, and `shortfall` into its published form.
- `policy` calls all of these in order.
"""
