"""Property tests of restores under arbitrary observations, results and operator commands."""

from hypothesis import given, settings
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.evictor import StepResult, amount, rules_of
from tests.unit.workers.evictor.harnesses.restore import HARD, SOFT, RestoreHarness

from evictd.rules.host.restore.headroom import HALVING_SECONDS
from evictd_schemas import Order
from evictd_schemas.values.decision import Mode

SAMPLES = st.lists(
    st.tuples(
        st.sampled_from(["512Mi", "1Gi", "1100Mi", "2Gi", "2200Mi", "3Gi", "8Gi"]),
        st.sampled_from([1.0, 10.0, 60.0, 301.0, 4000.0]),
        st.sampled_from(["", "Finished", "Failed", "Refused", "fell", "runs", "other"]),
    ),
    max_size=25,
)


@settings(deadline=None)
@given(SAMPLES, st.integers(0, 4), st.sampled_from(list(Mode)), st.booleans())
def test_restores_are_serial_and_require_headroom_and_no_pressure(
    samples: list[tuple[str, float, str]], down: int, mode: Mode, kubelet: bool
) -> None:
    harness = RestoreHarness(rules_of(HARD, SOFT, mode=mode, kubelet=kubelet))
    usages = {f"pod-{number}": number * 512 for number in range(down)}
    for name, mebibytes in usages.items():
        harness.record_stop(name, used=f"{mebibytes}Mi")
    pending: Order | None = None
    for instance, (memory, seconds, what) in enumerate(samples, start=2):
        result = harness.observe(memory, after=seconds)
        if "evictd/v1/edge/orders/restore" in result.retracted:
            pending = None
        for order in result.orders:
            assert pending is None
            assert mode is Mode.ACT
            assert order.target is not None
            used = usages[order.target.name] << 20 >> int(harness.seconds // HALVING_SECONDS)
            assert amount(memory) - used > 1.1 * amount("2Gi")
            pending = order
        assert harness.pressure is not None
        assert pending is None or not any(rule.met for rule in harness.pressure.thresholds)
        if pending is not None and what in ("Finished", "Failed", "Refused"):
            assert pending.target is not None
            end = harness.status(pending, what)
            assert end.events.count("Restored") == (what == "Finished")
            pending = None
        elif what == "fell" and usages:
            harness.record_stop("pod-0", used="0", instance=instance)
        elif what == "other":
            harness.status(Order(uid="stray", kind="Restore"), "Finished")


ACTIONS = st.lists(
    st.tuples(
        st.sampled_from(["512Mi", "2200Mi", "8Gi", "8Gi", "8Gi"]),
        st.sampled_from([1.0, 30.0, 61.0, 301.0]),
        st.sampled_from(
            ["", "Finished", "Failed", "Refused", "hold", "free", "restore", "forget", "anew"]
        ),
        st.integers(0, 3),
    ),
    max_size=30,
)


class RestoreModel:
    """A dependency chain of stopped workloads, with the operator commands applied to them."""

    def __init__(self) -> None:
        self.harness = RestoreHarness(rules_of(HARD))
        self.harness.observe("8Gi")
        self.stopped = [f"pod-{number}" for number in range(4)]
        self.forgotten: set[str] = set()
        self.held = False
        self.requested: str | None = None
        self.pending: Order | None = None
        for earlier, name in zip(["", *self.stopped], self.stopped, strict=False):
            needed = (f"shop/{earlier}",) if earlier else ()
            self.harness.record_stop(name, used="0", depends_on=needed)

    def observe(self, memory: str, seconds: float) -> None:
        self.check(self.harness.observe(memory, after=seconds))

    def check(self, result: StepResult) -> None:
        """Check the invariants of each restore order that a step published."""
        if "evictd/v1/edge/orders/restore" in result.retracted:
            self.pending = None
        assert self.harness.pressure is not None
        for order in result.orders:
            if order.kind == "Restore" and order.target is not None:
                assert self.pending is None
                assert not self.held
                assert order.target.name not in self.forgotten
                assert not any(item.met for item in self.harness.pressure.thresholds)
                if order.target.name != self.requested:
                    assert all(item.status != "True" for item in self.harness.pressure.conditions)
                    assert f"pod-{int(order.target.name[-1]) - 1}" not in self.stopped
                self.pending = order

    def do(self, what: str, name: str) -> None:
        if what in ("Finished", "Failed", "Refused"):
            self.answer(what)
        elif what == "hold":
            self.held, self.pending = True, None
            self.harness.command("Hold")
        elif what == "anew":
            self.pending = None
            self.harness.restart_with_records()
        elif what:
            self.held = False
            verbs = {"free": None, "restore": "Restore", "forget": "Forget"}
            self.requested = name if what == "restore" else None
            self.check(self.harness.command(verbs[what], f"shop/{name}"))
            if what == "forget":
                self.forget(name)

    def answer(self, state: str) -> None:
        if self.pending is None or self.pending.target is None:
            return
        self.harness.status(self.pending, state)
        if state == "Finished":
            self.harness.clear_record(self.pending.target.name)
            self.stopped.remove(self.pending.target.name)
        self.pending = None

    def forget(self, name: str) -> None:
        if name in self.stopped:
            self.forgotten.add(name)
        if self.pending is not None and self.pending.target is not None:
            self.pending = None if self.pending.target.name == name else self.pending


@settings(deadline=None)
@given(ACTIONS)
def test_operator_commands_never_break_restore_invariants(
    actions: list[tuple[str, float, str, int]],
) -> None:
    model = RestoreModel()
    for memory, seconds, what, number in actions:
        model.observe(memory, seconds)
        model.do(what, f"pod-{number}")
