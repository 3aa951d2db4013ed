#!/usr/bin/env python3
"""Measures Muster, an earlier build, Docker Swarm, Nomad and Kubernetes in turn, and prints Markdown tables.

See README.md for the setup, and results/peers.md for the method. Exits with 1 if a measurement fails, or if a
median of Muster is more than 1.2 times the earlier build's.
"""
import argparse, json, math, os, random, shutil, signal, subprocess, sys, time
from collections import defaultdict
from statistics import mean, median
from typing import NamedTuple

sys.dont_write_bytecode = True
from muster_driver import L, MUSTER, PROJECT  # also puts the harness on the module path
from bench import Bench, FAILOVER_S

HOSTS = {1, 2, 3}
REPLICAS = 9
RATIO_MAX = 1.2
MAJORITY_WAIT_S = 60
TITLES = dict(start='Start, s', restart='Restart, s', follower='Follower failover, s', leader='Leader failover, s',
              majority='Majority loss, s', memory='Idle memory, MiB', cpu='Idle CPU, % of a core')


class Subject(NamedTuple):
    driver: str
    rounds: dict[str, int]
    env: dict[str, str] = {}


def subjects(binary: str, baseline: str) -> dict[str, Subject]:
    """A failover that takes five minutes gets only one round."""
    ours, peers = f'{PROJECT}/bench/muster_driver.py', f'{L.HERE}/drivers'
    fast = dict(idle=3, start=15, restart=9, follower=9, leader=9, majority=3)
    slow = dict(idle=3, start=5, restart=3, follower=3, leader=3, majority=1)
    return {
        'muster': Subject(ours, fast, dict(MUSTER=binary)),
        'baseline': Subject(ours, fast, dict(MUSTER=baseline)),
        'swarm': Subject(f'{peers}/swarm.py', slow),
        'nomad': Subject(f'{peers}/nomad.py', dict(slow, leader=1)),
        'kubernetes': Subject(f'{peers}/kubernetes.py', dict(slow, follower=1, leader=1)),
        'kubernetes-tuned': Subject(f'{peers}/kubernetes.py', dict(follower=1), dict(KUBE_TOLERATION='0')),
    }


class Scenarios(Bench):
    """Each scenario runs one round, and returns its figures by the keys of TITLES."""

    def boot(self, env: dict[str, str]) -> None:
        self.up(len(HOSTS), env)
        self.booted_at, self.victims = L.now(), set()
        # Pin the bridge's MAC address. By default it is the lowest of its ports' addresses, and would change when that host fails.
        address = json.loads(L.sh(f'ip -n {L.SW} -j link show br0'))[0]['address']
        L.sh(f'ip -n {L.SW} link set br0 address {address}')

    def reset(self) -> None:
        """Undoes the previous round's power cut."""
        if len(self.victims) > 1:
            self.boot({})
        elif self.victims:
            via = min(HOSTS - self.victims)
            self.d('node-start', self.victims.pop(), via=via)
            self.remove(self.deployment, via=via)

    def idle(self) -> dict[str, float]:
        time.sleep(max(0, self.booted_at + 45 - L.now()))
        used = lambda: mean(L.cpu_seconds(f'n{i}/sys') for i in HOSTS)
        before, began = used(), L.now()
        time.sleep(15)
        return dict(cpu=100 * (used() - before) / (L.now() - began),
                    memory=mean(sum(p['rss_mb'] for p in L.host_mem(i).values()) for i in HOSTS))

    def start(self) -> dict[str, float]:
        name = self.name('start')
        request, running_at = self.deploy(name, 1)
        self.remove(name)
        time.sleep(0.5)  # The cleanup must not compete with the next round.
        return dict(start=running_at - request['t0'])

    def restart(self) -> dict[str, float]:
        name = self.name('restart')
        self.deploy(name, 1)
        time.sleep(1)
        killed_at = L.now()
        os.kill(self.truth.live(name)[0]['pid'], signal.SIGKILL)
        if not self.truth.wait(lambda: any(e['start'] > killed_at for e in self.truth.live(name)), 60):
            raise RuntimeError('the replica did not restart')
        seconds = self.truth.live(name)[-1]['start'] - killed_at
        self.remove(name)
        return dict(restart=seconds)

    def follower(self) -> dict[str, float]:
        return dict(follower=self.cut_power(slice(1, 2), FAILOVER_S))

    def leader(self) -> dict[str, float]:
        return dict(leader=self.cut_power(slice(0, 1), FAILOVER_S))

    def majority(self) -> dict[str, float]:
        return dict(majority=self.cut_power(slice(0, 2), MAJORITY_WAIT_S))

    def cut_power(self, victims: slice, timeout: float) -> float:
        """Returns the seconds until the survivors run all replicas, or infinity. `victims` slices the hosts, leader first."""
        name = self.deployment = self.name('cut')
        self.deploy(name, REPLICAS)
        time.sleep(random.uniform(3, 5))  # A fixed delay could always hit the same phase of a heartbeat.
        leader = self.d('leader')['leader']
        followers = sorted(HOSTS - {leader}, key=lambda i: -len(self.truth.live(name, [i])))
        self.victims = set([leader, *followers][victims])
        if not self.truth.live(name, self.victims):
            raise RuntimeError(f'no replica runs on the hosts {self.victims}')
        lost_at = min([L.host_kill(i) for i in self.victims])
        starts = lambda: sorted(e['start'] for e in self.truth.live(name, HOSTS - self.victims))
        return starts()[REPLICAS - 1] - lost_at if self.truth.wait(lambda: len(starts()) >= REPLICAS, timeout) else math.inf


def measure(name: str, subject: Subject, scenarios: list[str]) -> dict:
    """Returns the samples, the CPU share of other processes in each round, and the errors."""
    samples, foreign, errors = defaultdict(list), [], []
    bench, is_up = Scenarios(argparse.Namespace(driver=subject.driver)), False
    try:
        for scenario in [s for s in scenarios for _ in range(subject.rounds.get(s, 0))]:
            try:
                bench.reset() if is_up else bench.boot(subject.env)
                is_up = True
                with L.Foreign() as load:
                    figures = getattr(bench, scenario)()
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                errors.append(f'{name}, {scenario}: {error}')
                L.log(errors[-1])
                if not is_up:
                    break
                is_up = False
                continue
            L.log(name, figures, f'other processes: {load.share:.0%}')
            foreign.append(load.share)
            for key, value in figures.items():
                samples[key].append(value)
    finally:
        bench.truth.stopped = True
        bench.d('down', timeout=120)
    return dict(samples=dict(samples), foreign=foreign, errors=errors)


def report(results: dict[str, dict]) -> list[str]:
    """Prints the tables, and returns the failures."""
    text = lambda value: 'no recovery' if value == math.inf else f'{float(f"{value:.3g}"):g}'
    failures = [error for result in results.values() for error in result['errors']]
    print('| Measurement | Subject | Median | Ratio to Muster | Samples |\n|---|---|---|---|---|')
    for key, title in TITLES.items():
        medians = {name: median(r['samples'][key]) for name, r in results.items() if key in r['samples']}
        ours = medians.get('muster', math.nan)
        for row, (name, value) in enumerate(medians.items()):
            ratio = text(value / ours) if math.isfinite(value + ours) else ''
            samples = ', '.join(map(text, sorted(results[name]['samples'][key])))
            print(f'| {"" if row else title} | {name} | {text(value)} | {ratio} | {samples} |')
        if ours > RATIO_MAX * medians.get('baseline', math.inf):
            failures.append(f'{title}: Muster needs {ours / medians["baseline"]:.2f} times the baseline')
    print('\n| Subject | CPU share of other processes, median round | Busiest round |\n|---|---|---|')
    for name, result in results.items():
        if result['foreign']:
            print(f'| {name} | {median(result["foreign"]):.0%} | {max(result["foreign"]):.0%} |')
    return failures


def main() -> None:
    # Both builds run from copies, as after an installation. The linker's fresh output has a higher RSS.
    binary, baseline = f'{L.ROOT}/muster', f'{L.ROOT}/muster-baseline'
    known = subjects(binary, baseline)
    scenarios = list(known['muster'].rounds)
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--binary', default=MUSTER)
    parser.add_argument('--baseline', required=True, help='the executable of an earlier release')
    parser.add_argument('--subjects', nargs='+', choices=known, default=list(known))
    parser.add_argument('--scenarios', nargs='+', choices=scenarios, default=scenarios)
    options = parser.parse_args()
    os.makedirs(L.ROOT, exist_ok=True)
    shutil.copy(options.binary, binary)
    shutil.copy(options.baseline, baseline)
    L.graceful()
    results = {}
    try:
        for name in options.subjects:
            results[name] = measure(name, known[name], [s for s in scenarios if s in options.scenarios])
    finally:
        failures = report(results)
    sys.exit('\n'.join(failures) or 0)


if __name__ == '__main__':
    main()
