"""Reports of usage that no reservation has held."""

from collections.abc import Mapping

from ._amounts import encode_usage
from ._calls import Deadline, Receipt, Steps, change, submit
from ._clock import NEW_ID_TRIES, Clock
from ._errors import Invalid, Unknown
from ._requests import Details, checked, details_of


class Reporting:
    """One report, over all its tries. `subject` comes from `encode_subject`."""

    def __init__(
        self,
        clock: Clock,
        subject: Mapping[str, object],
        used: Mapping[str, object],
        details: Details | None,
        id: str | None = None,
    ) -> None:
        self._clock = clock
        self._document = {**subject, "used": encode_usage(used), "details": details_of(details)}
        self._keeps_id = bool(id)
        self.id = checked(id) if id else clock.new_id()

    def steps(self, seconds: float) -> Steps[Receipt]:
        """The receipt. A later try books nothing twice."""
        deadline = Deadline(seconds)
        for tries in range(NEW_ID_TRIES):
            try:
                return (
                    yield from submit(
                        change(self.id, "/v1/usage", {"id": self.id, **self._document}), deadline
                    )
                )
            except (Unknown, GeneratorExit):
                self._keeps_id = True
                raise
            except Invalid as error:
                if not self._clock.learn_from_refusal(error) or self._keeps_id or tries + 1 == NEW_ID_TRIES:
                    raise
                self.id = self._clock.new_id()
        raise AssertionError
