"""Turn the objects on the bus into what the commands and the dashboard show.

Read `status` first: it combines most of the packages into one model of a node.

- `health`: whether a node is protected, and what is wrong with it
- `resources`: the rows of `evictd get` and the output of `evictd describe`
- `predictions`: what evictd would evict or admit next, and why
- `reports`: past evictions and incidents, read from the journals and logs
- `disk`: what fills a disk, and what a reclaim freed
- `configuration`: what a configuration permits, and what `evictd init` writes
- `operator_actions`: which actions an operator can take, and what would follow
- `text`: tables, JSON, YAML and spelling suggestions
"""
