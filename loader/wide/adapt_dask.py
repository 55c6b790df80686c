"""Gives Dask more worker processes, each with the threads and the memory limit that it would have without --wide.

python.c runs this while dask.system counts the CPUs. It must work from Python 3.6 on, with any release of Dask.
An import takes locks and may load an extension, so further modules are imported only when Dask calls a hook.
"""
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Dict

LOCAL_CLUSTER = "distributed.deploy.local"
# These modules size threads by the count, or divide this machine's memory by it.
SIZED_FOR_HOME = {"dask.threaded", "distributed.worker", "distributed.nanny", "distributed.worker_memory",
                  "distributed.deploy.utils", "distributed.deploy.subprocess", "distributed.cli.dask_worker",
                  LOCAL_CLUSTER}


def workers_within_descriptor_limit() -> int:
    import resource
    spare, for_each_worker = 128, 12
    return (resource.getrlimit(resource.RLIMIT_NOFILE)[0] - spare) // for_each_worker


def added_options(local: "Any", given: "Dict[str, Any]", home_cpus: int) -> "Dict[str, Any]":
    cpus = sys.modules["dask.system"].CPU_COUNT
    processes, workers, threads = (given.get(name) for name in ("processes", "n_workers", "threads_per_worker"))
    if processes is None:
        processes = issubclass(given.get("worker_class") or local.Nanny, local.Nanny)
    options = {}
    if processes and workers is None and cpus > home_cpus:
        threads = threads or local.nprocesses_nthreads()[1]
        workers_at_home = max(1, home_cpus // threads)
        workers = max(workers_at_home, min(cpus // threads, workers_within_descriptor_limit()))
        options = {"n_workers": workers, "threads_per_worker": threads}
    elif processes and workers and workers in (cpus - 1, cpus) and workers > home_cpus:
        # There is a worker for each CPU that the job has counted.
        workers_at_home = home_cpus
    else:
        return {}
    if "memory_limit" not in given:
        options["memory_limit"] = sys.modules["distributed.system"].MEMORY_LIMIT // workers_at_home
    return options


def widen_local_cluster(local: "Any", home_cpus: int) -> None:
    import functools
    import inspect
    original = local.LocalCluster.__init__
    names = list(inspect.signature(original).parameters)

    @functools.wraps(original)
    def initialise(*arguments: "Any", **options: "Any") -> None:
        positional = dict(zip(names, arguments))
        try:
            for name, value in added_options(local, {**positional, **options}, home_cpus).items():
                (positional if name in positional else options)[name] = value
        except (AttributeError, KeyError, TypeError):
            pass  # Dask reports a wrong argument itself, and an unknown release keeps this machine's size.
        original(*positional.values(), *arguments[len(names):], **options)

    local.LocalCluster.__init__ = initialise


class LocalClusterHook:
    """An import finder and loader that acts once, when LocalCluster's module is imported."""

    def __init__(self, home_cpus: int) -> None:
        self.home_cpus = home_cpus
        self.loader: "Any" = None

    def find_spec(self, name: str, path: "Any" = None, target: "Any" = None) -> "Any":
        if name != LOCAL_CLUSTER:
            return None
        import importlib.util
        # Another thread may be going through the old list.
        sys.meta_path = [finder for finder in sys.meta_path if finder is not self]
        spec: "Any" = importlib.util.find_spec(name)
        if spec and hasattr(spec.loader, "exec_module"):
            self.loader, spec.loader = spec.loader, self
        return spec

    def create_module(self, spec: "Any") -> "Any":
        return self.loader.create_module(spec)

    def exec_module(self, module: "Any") -> None:
        module.__loader__ = module.__spec__.loader = self.loader
        self.loader.exec_module(module)
        if hasattr(module, "LocalCluster"):
            widen_local_cluster(module, self.home_cpus)


def is_sized_for_home(variables: "Dict[str, Any]") -> bool:
    # Under `python -m`, only the spec has the module's name.
    return getattr(variables.get("__spec__"), "name", variables.get("__name__")) in SIZED_FOR_HOME


def adapt(home_cpus: int, cpus: int) -> None:
    class System(type(sys)):  # type: ignore[misc]
        def __getattribute__(self, name: str) -> "Any":
            value = super().__getattribute__(name)
            if name == "CPU_COUNT" and is_sized_for_home(sys._getframe(1).f_globals):
                return min(value, home_cpus)
            return value

        # cloudpickle knows a module only by its exact type.
        def __reduce__(self) -> "Any":
            import importlib
            return importlib.import_module, (self.__name__,)

    if System.__base__ is sys.modules["dask.system"].__class__:
        sys.modules["dask.system"].__class__ = System
        path_finder = sys.modules["_frozen_importlib_external"].PathFinder
        sys.meta_path.insert(sys.meta_path.index(path_finder), LocalClusterHook(home_cpus))
