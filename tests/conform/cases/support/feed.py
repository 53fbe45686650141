"""A steady load, so that whatever happens to a broker finds its clients at work."""

import threading
from typing import Self


class Feed(threading.Thread):
    """Numbers 0, 1, 2... for each partition, `each` at a time, until it is stopped; `send` takes the next ones."""

    def __init__(self, send, each=20, pause=0.02):
        super().__init__(daemon=True)
        self.send, self.each, self.pause = send, each, pause
        self.count = 0
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(self.pause):
            try:
                self.send(range(self.count, self.count + self.each))
            except BrokenPipeError:
                # Its driver was killed.
                return
            self.count += self.each

    def stop(self):
        self.stopping.set()
        self.join(60)
        return self.count

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_):
        self.stop()
