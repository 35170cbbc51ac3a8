"""Real processes for the tests with clients.

A process, directory or port belongs to the test, class or module that creates it, and ends with it.
`shared` gives all tests of a module one cluster.
"""

from .client import DEADLINE, EBLA, Client
from .clusters import Cluster, Dev, master_key, small_cluster
from .oracle import postgres
from .resources import ROOT, directory, end, free_addresses, shared, spawn
from .tiers import limit, measures_speed, size, slow
from .waiting import TIMEOUT_S, before_expiry, meanwhile, wait

__all__ = [
    "DEADLINE",
    "EBLA",
    "ROOT",
    "TIMEOUT_S",
    "Client",
    "Cluster",
    "Dev",
    "before_expiry",
    "directory",
    "end",
    "free_addresses",
    "limit",
    "master_key",
    "meanwhile",
    "measures_speed",
    "postgres",
    "shared",
    "size",
    "slow",
    "small_cluster",
    "spawn",
    "wait",
]
