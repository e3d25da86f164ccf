"""Forecast what a workload's growth will lead to, for operators. No decision depends on this."""
