"""Prints the workers of some local clusters of Dask, with the threads and the memory limit of each."""
import asyncio
import json
import os
import resource
import sys

import cloudpickle
import dask.system
import dask.threaded
import distributed

LOOPBACK = {"host": "127.0.0.1", "protocol": "tcp://", "dashboard_address": None, "scheduler_port": 0}


def running_size():
    with distributed.LocalCluster(n_workers=2, **LOOPBACK) as cluster:
        workers = list(cluster.scheduler.workers.values())
        return len(workers), workers[0].nthreads, workers[0].memory_limit


def planned_size(*arguments, **options):
    """Workers take seconds to start, so this cluster is only planned."""
    async def plan():
        workers = distributed.LocalCluster(*arguments, asynchronous=True, **LOOPBACK, **options).worker_spec
        size = len(workers), workers[0]["options"]["nthreads"], workers[0]["options"]["memory_limit"]
        workers.clear()
        return size
    return asyncio.run(plan())


def size_with_few_descriptors():
    resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
    return planned_size()


if __name__ == "__main__":
    assert cloudpickle.loads(cloudpickle.dumps(dask.system)) is dask.system
    dask.threaded.get({"task": (abs, 1)}, "task")
    print(json.dumps({
        "grow": [planned_size(), planned_size(None, None, 1, memory_limit="1GB"),
                 planned_size(n_workers=len(os.sched_getaffinity(0)))],
        "stay": [running_size(), planned_size(n_workers=4, threads_per_worker=2), planned_size(processes=False),
                 dask.threaded.default_pool._max_workers, len(sys.meta_path), size_with_few_descriptors()]}))
