"""Check, suspend and kill a process by its id, on every system.

Windows needs its own API for this, because os.kill() ends the process there, whatever the signal.
"""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from tools.system.wait import wait_until

SUSPEND_TIMEOUT_S = 5
SUSPEND_POLL_S = 0.005
STOPPED_STATES = "TtZX"  # in /proc: stopped, traced, zombie, dead

if sys.platform == "win32":
    import ctypes

    # Access rights for OpenProcess()
    TERMINATE = 0x0001
    SUSPEND_RESUME = 0x0800
    QUERY = 0x1000
    STILL_ACTIVE = 259
    ALL_PROCESSES = 2

    class WindowsProcessEntry(ctypes.Structure):
        """A process in Windows' list of processes: the structure PROCESSENTRY32W."""

        _fields_ = (
            ("size", ctypes.c_ulong),
            ("usage", ctypes.c_ulong),
            ("pid", ctypes.c_ulong),
            ("heap", ctypes.c_void_p),
            ("module", ctypes.c_ulong),
            ("threads", ctypes.c_ulong),
            ("parent", ctypes.c_ulong),
            ("priority", ctypes.c_long),
            ("flags", ctypes.c_ulong),
            ("file", ctypes.c_wchar * 260),
        )

    def _call_with_handle(
        access: int, pid: int, library: str, name: str, *arguments: object
    ) -> None:
        """Call a Windows function with the process's handle. Raises ProcessLookupError."""
        kernel = ctypes.WinDLL("kernel32")
        kernel.OpenProcess.restype = ctypes.c_void_p
        process = ctypes.c_void_p(kernel.OpenProcess(access, False, pid))
        if not process:
            raise ProcessLookupError(pid)
        try:
            getattr(ctypes.WinDLL(library), name)(process, *arguments)
        finally:
            kernel.CloseHandle(process)

    def exists(pid: int) -> bool:
        code = ctypes.c_ulong()
        try:
            _call_with_handle(QUERY, pid, "kernel32", "GetExitCodeProcess", ctypes.byref(code))
        except ProcessLookupError:
            return False
        return code.value == STILL_ACTIVE

    def suspend(pid: int) -> None:
        _call_with_handle(SUSPEND_RESUME, pid, "ntdll", "NtSuspendProcess")

    def resume(pid: int) -> None:
        _call_with_handle(SUSPEND_RESUME, pid, "ntdll", "NtResumeProcess")

    def kill(pid: int) -> None:
        """Kill the process and its descendants. A school may forbid taskkill, so avoid it."""
        family = [pid]
        parents = _parent_pids()
        for member in family:
            # Ids are reused: a process older than this one belongs to an earlier owner of the id.
            family += [
                child
                for child, parent in parents.items()
                if parent == member
                and child not in family
                and _creation_time(child) >= _creation_time(member) > 0
            ]
        for member in family:
            with suppress(ProcessLookupError):
                _call_with_handle(TERMINATE, member, "kernel32", "TerminateProcess", 1)

    def _creation_time(pid: int) -> int:
        """Return the creation time of the process, or 0 if it has exited."""
        times = [ctypes.c_ulonglong() for _ in range(4)]
        with suppress(ProcessLookupError):
            _call_with_handle(QUERY, pid, "kernel32", "GetProcessTimes", *map(ctypes.byref, times))
        return times[0].value

    def _parent_pids() -> dict[int, int]:
        kernel = ctypes.WinDLL("kernel32")
        entry = WindowsProcessEntry(ctypes.sizeof(WindowsProcessEntry))
        parents = {}
        kernel.CreateToolhelp32Snapshot.restype = ctypes.c_void_p
        snapshot = ctypes.c_void_p(kernel.CreateToolhelp32Snapshot(ALL_PROCESSES, 0))
        has_entry = kernel.Process32FirstW(snapshot, ctypes.byref(entry))
        while has_entry:
            parents[entry.pid] = entry.parent
            has_entry = kernel.Process32NextW(snapshot, ctypes.byref(entry))
        kernel.CloseHandle(snapshot)
        return parents

else:

    def exists(pid: int) -> bool:
        try:
            os.kill(pid, 0)
        except OSError:
            return False
        # In a container whose process 1 does not reap children, an ended process stays as a zombie.
        try:
            return ") Z " not in Path(f"/proc/{pid}/stat").read_text(errors="replace")
        except OSError:  # not Linux, or it has just ended
            return not Path("/proc/self").exists()

    def suspend(pid: int) -> None:
        """Suspend the process group that this process leads, and wait until it has stopped."""
        os.killpg(pid, signal.SIGSTOP)
        # On Linux, the other threads of a process run on until one thread has taken the signal.
        wait_until(lambda: not _has_running_thread(pid), SUSPEND_TIMEOUT_S, SUSPEND_POLL_S)

    def _has_running_thread(group: int) -> bool:
        """Return whether a thread of the process group has not stopped. Without /proc: False."""
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):  # the process has ended in the meantime
                if os.getpgid(int(folder.name)) == group:
                    for file in folder.glob("task/*/stat"):
                        state = file.read_text(errors="replace").rpartition(") ")[2][:1]
                        if state not in STOPPED_STATES:
                            return True
        return False

    def resume(pid: int) -> None:
        os.killpg(pid, signal.SIGCONT)

    def kill(pid: int) -> None:
        with suppress(ProcessLookupError, PermissionError):  # macOS raises the latter for a zombie
            os.killpg(pid, signal.SIGKILL)


def new_process_group_options(outlives_terminal: bool = False) -> dict[str, Any]:
    """Return Popen arguments for a new process group, which Ctrl-C at the terminal does not reach.

    With `outlives_terminal` the process also gets its own console on Windows, where closing a
    window ends every process that shares its console.
    """
    if sys.platform == "win32":
        own_console = subprocess.CREATE_NO_WINDOW if outlives_terminal else 0
        return {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP | own_console}
    return {"start_new_session": True}


def raise_open_file_limit(needed: int) -> None:
    """Let this process and its future children open this many files, or as many as are allowed."""
    if sys.platform != "win32":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft != resource.RLIM_INFINITY and soft < needed:
            limit = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
            with suppress(ValueError, OSError):  # macOS has a further limit, kern.maxfilesperproc
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
