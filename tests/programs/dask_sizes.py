"""Prints the workers of some local clusters of Dask, with the threads and the memory limit of each."""
import json
import os
import sys

import cloudpickle
import dask.system
import dask.threaded
import distributed


def size_of(*arguments, **options):
    options.update(host="127.0.0.1", protocol="tcp://", dashboard_address=None, scheduler_port=0)
    with distributed.LocalCluster(*arguments, **options) as cluster:
        workers = list(cluster.scheduler.workers.values())
        return len(workers), workers[0].nthreads, workers[0].memory_limit


if __name__ == "__main__":
    assert cloudpickle.loads(cloudpickle.dumps(dask.system)) is dask.system
    dask.threaded.get({"task": (abs, 1)}, "task")
    print(json.dumps({
        "grow": [size_of(), size_of(None, None, 1, memory_limit="1GB"),
                 size_of(n_workers=len(os.sched_getaffinity(0)))],
        "stay": [size_of(n_workers=1), size_of(processes=False), dask.threaded.default_pool._max_workers,
                 len(sys.meta_path)]}))
