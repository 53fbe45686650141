"""Work beside a case whose failure must not pass unseen."""

import threading
from collections.abc import Callable
from concurrent.futures import Future


class Background:
    """A plain thread only prints its exception, and the case would judge what little was done until then."""

    def __init__(self, work: Callable[[], None]) -> None:
        self.outcome: Future[None] = Future()
        # Unlike a pool's thread, a daemon does not keep a failed script from ending.
        threading.Thread(target=self.run, args=(work,), daemon=True).start()

    def run(self, work: Callable[[], None]) -> None:
        try:
            work()
        except BaseException as error:
            self.outcome.set_exception(error)
        else:
            self.outcome.set_result(None)

    def join(self) -> None:
        """Waits for the end, and raises what the work has raised."""
        self.outcome.result()
