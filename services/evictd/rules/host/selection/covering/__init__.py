"""Follow the kubelet's ranking, but evict only if that can end the pressure.

The kubelet evicts its first pod however small it is: it ignores PodDisruptionBudgets, so it reaches
the large pod eventually, and it admits no replacement meanwhile. Neither holds for evictd, which
therefore applies this rule under `skipUnhelpfulEvictions`. It needs no usage history.

`rule` decides, `wording` explains the outcome, and `policy` puts both into the ranking.
"""
