"""The keys at which a first run asks for a turn. A wrong guess costs a wait or a run, never a wrong result."""

import itertools
import math
import time
from collections.abc import Iterable
from dataclasses import dataclass

# Turns prevent the conflicts that would show that a key is still hot, so one call finds that out again after this time.
_HOT_SECONDS = 30
# A call that only reads pauses the turns at its keys. The pause doubles until it lasts from one such call to the next.
_PAUSE_SECONDS_MIN, _PAUSE_SECONDS_MAX = 1, 300
_KEYS_MAX, _KEYS_OF_CALL_MAX = 1024, 64


@dataclass
class _Entry:
    hot_until: float = -math.inf
    paused_until: float = -math.inf
    pause: float = _PAUSE_SECONDS_MIN


class HotKeys:
    """What the recent calls of a client have shown about keys. Like Transport, it uses only atomic operations."""

    def __init__(self) -> None:
        self._entries: dict[int, _Entry] = {}  # by the hash of the key

    def __reduce__(self) -> tuple[type["HotKeys"], tuple[()]]:
        """Pickle nothing, because hashes and the monotonic clock differ in another process."""
        return HotKeys, ()

    def need_turn(self, keys: Iterable[str]) -> bool:
        now = time.monotonic()
        return any(entry.paused_until <= now < entry.hot_until for entry in self._find(keys))

    def record_conflict(self, keys: Iterable[str]) -> None:
        """Note the keys whose change has made a call that writes run again."""
        for key in itertools.islice(keys, _KEYS_OF_CALL_MAX):
            if len(self._entries) >= _KEYS_MAX:
                self._entries = {}  # those that are still hot return with their next conflict
            self._entries.setdefault(hash(key), _Entry()).hot_until = time.monotonic() + _HOT_SECONDS

    def record_reader(self, keys: Iterable[str]) -> None:
        """Note the keys of a call that has only read."""
        now = time.monotonic()
        for entry in self._find(keys):
            if now > entry.paused_until + _PAUSE_SECONDS_MAX:
                entry.pause = _PAUSE_SECONDS_MIN
            elif now > entry.paused_until:
                entry.pause = min(2 * entry.pause, _PAUSE_SECONDS_MAX)
            entry.paused_until = now + entry.pause

    def _find(self, keys: Iterable[str]) -> list[_Entry]:
        entries = self._entries
        return [entry for key in keys if (entry := entries.get(hash(key)))]
