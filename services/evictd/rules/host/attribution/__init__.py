"""Measure how usage has grown, and find the consumers that cause pressure.

docs/development/from-sample-to-restore.md#attribution has an overview.

Each special case remains because a realistic incident goes wrong without it. Their tests are in
`tests/unit/rules/host/`:

- Time under pressure settles nothing: `test_leak_that_has_exhausted_the_host_costs_no_bystander`
- Pressure begins before a lagging threshold:
  `test_new_workload_that_makes_the_host_stall_is_the_cause`
- Periods without a run are ignored: `test_job_that_always_fitted_is_not_blamed_for_a_leak`
- Briefer peaks settle nothing: `test_rare_peaks_hide_no_part_of_a_leak`
- Growth that was cut short stays out of the baseline:
  `test_leak_that_was_killed_at_its_own_limit_is_found_again`
- An inherited baseline applies until two days are known: `test_baseline_is_the_same_in_every_round`
- A return to a level that was held is no new growth:
  `test_leaker_is_preferred_to_a_service_that_has_regained_its_level`
- A build has no usual size: `test_build_that_fitted_every_day_is_the_cause_when_it_no_longer_fits`
- Everything grows together: `test_priority_decides_when_everything_grows_together`
- Replicas count as one service: `test_splitting_into_replicas_never_moves_the_eviction`
- Host processes are weighed together:
  `test_leaking_pool_is_evicted_one_process_at_a_time_and_costs_no_candidate`
- A single anonymous step is no cause:
  `test_single_step_outside_the_workloads_is_a_full_host_however_it_is_sampled`
- What a victim did not release is no growth: `test_others_are_spared_once_the_cause_is_stopped`
- Two small workloads yield together:
  `test_two_lower_priorities_yield_to_an_exempt_jump_if_they_suffice_together`
- A newcomer has no median: `test_without_a_cause_a_newcomer_goes_before_a_larger_workload`
"""
