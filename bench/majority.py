#!/usr/bin/env python3
"""Measures the seconds until all nine replicas run on the third host after two of three lose power. Works with any harness driver.

The harness's `quorum` suite measures recovery by an operator. This script measures recovery without intervention.
"""
import argparse, json, os, sys, time

PROJECT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.environ.get('SWB_HOME', os.path.join(os.path.dirname(PROJECT), 'shared', 'bench')))
import swblib as L
from bench import Bench

REPLICAS = 9


def sample(b, patience):
    b.up(3)
    # Pin the bridge's MAC address. By default it is the lowest of its ports' addresses, and would change when that host fails.
    address = json.loads(L.sh(f'ip -n {L.SW} -j link show br0'))[0]['address']
    L.sh(f'ip -n {L.SW} link set br0 address {address}')
    name = b.name('mj')
    b.deploy(name, REPLICAS)
    time.sleep(5)
    leader = b.d('leader')['leader']
    survivor = max(i for i in (1, 2, 3) if i != leader)
    lost_at = L.now()
    for i in {1, 2, 3} - {survivor}:
        L.host_kill(i)
    whole_at = b.truth.wait_live(name, REPLICAS, patience, [survivor])
    return dict(all_s=round(whole_at - lost_at, 3) if whole_at else None, running=len(b.truth.live(name, [survivor])))


if __name__ == '__main__':
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument('--driver', default=os.path.join(PROJECT, 'bench', 'muster_driver.py'))
    p.add_argument('--reps', type=int, default=3)
    p.add_argument('--patience', type=float, default=120, help='seconds after which a sample counts as never')
    p.add_argument('--label', default='')
    a = p.parse_args()
    L.graceful()
    b = Bench(a)
    try:
        samples = [sample(b, a.patience) for _ in range(a.reps)]
        L.log('majority', samples)
        b.save('majority', dict(samples=samples))
    finally:
        b.d('down', timeout=120)
