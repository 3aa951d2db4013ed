/**
 * One fleet with every feature, upgraded from the base release and then kept under overlapping faults. The
 * tests build on each other. Between the first and the last one, no command changes the fleet.
 *
 * Four machines start with the ingress, GitOps, a cron job and a forum, which has a replicated PostgreSQL and
 * shared uploads. They are upgraded one at a time. The forum then gets replicated uploads and `failover: fast`.
 * The fleet gains a machine behind NAT, a floating IP, a service that scales to zero, a VM, an ordered
 * StatefulSet, scheduled backups, and a Helm release with a second PostgreSQL, which has the default failover.
 *
 * Each round begins with a Helm upgrade, a Git commit, an update of the StatefulSet, and a release of the forum or
 * its undo. Two or three overlapping faults of up to 40 s follow: power cuts that lose unsynced writes, killed or
 * paused agents, partitions, lossy links, killed containers, drains, and full, slow or hung disks. In every fourth
 * round, one of the faults restores a machine's disk to a snapshot from before that round's releases. The registry
 * is down during the faults of every third round, and every twelfth round cuts the power of all machines. Clients
 * outside the fleet send HTTPS requests to the floating IP throughout, and write to each database every two seconds.
 *
 * A write must succeed after each round and in each period of three minutes. The other tests check the settled
 * fleet. The last one destroys it, and restores its last scheduled backups on new machines.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { release as hostKernel } from "node:os";
import { createRng } from "../../src/core/rng.ts";
import { canRun } from "../integration/machine-needs.ts";
import { vmPrograms } from "../integration/vm-rig.ts";
import { missingKubernetesClients } from "../kubernetes-clients.ts";
import { baseRelease } from "../releases/releases.ts";
import { isLong, runSeed } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import type { Fleet } from "./fleet.ts";
import { ipOn, untilOneHolder } from "./floating-lab.ts";
import { addressOf, missingForIngress, type IngressLab } from "./ingress-lab.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";
import { canReplicate, untilCurrent } from "./replicated-lab.ts";
import { s3Programs } from "./s3-server.ts";
import { Backups } from "./soak/backups.ts";
import { Client } from "./soak/client.ts";
import { Faults } from "./soak/faults.ts";
import type { Gap } from "./soak/gaps.ts";
import {
  strayContainers,
  strayProcesses,
  unhealthyDeployments,
  untilNone,
  wrongMetrics,
} from "./soak/health.ts";
import { saveLogs } from "./soak/logs.ts";
import {
  commOf,
  joinBehindNat,
  members,
  natMachine,
  servers,
  spares,
  startMachines,
  untilAllAlive,
  upgradeServers,
} from "./soak/machines.ts";
import { Timeline } from "./soak/timeline.ts";
import { floatingAddress, replicated, volumesOf, Workloads, type Service } from "./soak/workloads.ts";

const minutes = Number(process.env["SOAK_MINUTES"] ?? 30);
if (!(minutes > 0)) throw new Error("SOAK_MINUTES must be a positive number");
const failureTimeoutFactor = Number(process.env["SOAK_TIMEOUT_FACTOR"] ?? 1);
/** The faults of one round last for less than a minute, so each period has several repairs. */
const periodMs = 180_000;
/** A writer sends a request every two seconds, so one failed request makes no gap. */
const minGapMs = 5_000;
const deployments = Object.entries({
  default: ["backup", "home", "db", "queue", "sleeper", "vm", "volume--db", "web"],
  forum: ["app", "backup", "sql", "volume--uploads", "worker"],
  muster: ["entrance", "floating-ip"],
  shop: ["cron", "gitops", "site"],
}).flatMap(([namespace, names]) => names.toSorted().map((name) => `${namespace}/${name}`));
const readRows = "postgresql-check && psql -Atc 'SELECT query FROM visits'";
/** The places that store each client's queries, by the names of their backups. */
const stores = [
  { data: "default/volume:db", client: "book", deployment: "db", read: readRows },
  { data: "forum/sql", client: "forum", deployment: "forum/sql", read: readRows },
  { data: "forum/volume:uploads", client: "forum", deployment: "forum/app", read: "cat /data/*.txt" },
] as const;
const backedUp = [...stores.map(({ data }) => data), "default/queue", "default/queue/1", "default/queue/2"];

async function canSoak(): Promise<boolean> {
  const missing = [
    missingForIngress(),
    missingKubernetesClients(),
    (await missingRelease(baseRelease)) ?? [],
  ];
  const needs = [...missing.flat(), ...vmPrograms, ...s3Programs, "fsfreeze", "git", "wg", "wireguard-go"];
  return canRun("the soak test", needs) && canReplicate("the soak test");
}

const log = (line: string): void => console.log(`${new Date().toISOString()} ${line}`);
const seconds = (ms: number): number => Math.round(ms / 1_000);
const secondsSince = (timeMs: number): number => seconds(Date.now() - timeMs);
const describeGap = (service: string, { fromMs, toMs }: Gap): string =>
  `${new Date(fromMs).toISOString()} ${service} acknowledged nothing for ${seconds(toMs - fromMs)} s`;

function medianAndLongest(durationsMs: readonly number[]): string {
  const sorted = durationsMs.map(seconds).toSorted((a, b) => a - b);
  return `median ${sorted[sorted.length >> 1] ?? 0} s, longest ${sorted.at(-1) ?? 0} s`;
}

describe.skipIf(!isLong || !(await canSoak()))("a fleet with every feature", () => {
  let lab: IngressLab;
  let fleet: Fleet;
  let workloads: Workloads;
  let clients: Readonly<Record<Service, Client>>;
  let backups: Backups;
  let repairedMs = 0;
  const summary = [`seed ${runSeed}, failure timeout factor ${failureTimeoutFactor}`];
  /** Counts the steps that have not passed, which includes a step that timed out. */
  let unfinished = 0;

  const tracked = (body: () => Promise<void>) => async (): Promise<void> => {
    unfinished += 1;
    await body();
    unfinished -= 1;
  };
  const step = (name: string, body: () => Promise<void>): void => test(name, tracked(body));

  async function setUp(): Promise<void> {
    const program = await buildRelease(baseRelease);
    const settings = { vmDir: await vmGuest(), failureTimeoutFactor };
    lab = await startMachines(program);
    ({ fleet } = lab);
    workloads = new Workloads(lab);
    clients = {
      book: new Client(lab, "book", /^hello/),
      forum: new Client(lab, "forum", /^forum/),
      site: new Client(lab, "site", /^commit/),
      sleeper: new Client(lab, "sleeper", /^sleeper/),
      vm: new Client(lab, "vm", /^\d+\.\d+/),
      home: new Client(lab, "home", /^home/),
    };
    log(`installing on ${baseRelease.version} in ${fleet.directory}`);
    await workloads.installOld(program);
    await clients.site.untilPage("commit 1", addressOf("n1"));
    await waitFor("the cron job runs", () => workloads.dueTimes().length > 0);
    await clients.forum.untilPage("forum old", addressOf("n1"));
    clients.forum.start(2_000, addressOf("n1"));
    await clients.forum.untilAcknowledged();
    log("upgrading");
    await workloads.commit();
    await upgradeServers(fleet, settings);
    await clients.site.untilPage("commit 2", addressOf("n1"));
    log("adding the remaining workloads");
    await joinBehindNat(fleet, settings);
    await workloads.installNew();
    for (const client of Object.values(clients)) await client.untilPage();
    backups = await Backups.prepare(fleet);
    await backups.install();
    for (const name of replicated) await untilCurrent(fleet, name);
    await clients.forum.stop();
    summary.push(
      `during the upgrade, ${clients.forum.summary()}`,
      ...clients.forum.gaps(minGapMs).map((gap) => describeGap("forum", gap)),
    );
  }

  function summarizeGaps(timeline: Timeline): readonly string[] {
    return (["book", "forum"] as const).flatMap((service) => {
      const gaps = clients[service]
        .gaps(minGapMs)
        .map((gap) => ({ ...gap, recoveryMs: timeline.recoveryMs(gap, volumesOf[service]) }));
      return [
        ...gaps.map(
          (gap) =>
            `${describeGap(service, gap)}, the last ${seconds(gap.recoveryMs)} s with a quorum and a current copy`,
        ),
        `${service}: ${gaps.length} gaps, ${medianAndLongest(gaps.map(({ fromMs, toMs }) => toMs - fromMs))}`,
        `${service}: from a quorum and a current copy to the next write, ${medianAndLongest(gaps.map(({ recoveryMs }) => recoveryMs))}`,
      ];
    });
  }

  /** Checks that each volume has the writes that were acknowledged before its time in `times`, or all writes. */
  async function expectWrites(machine: string, times?: ReadonlyMap<string, number>): Promise<void> {
    for (const name of replicated) await untilCurrent(fleet, name);
    for (const { data, client, deployment, read } of stores) {
      const stored = new Set(
        (await fleet.text(machine, "exec", deployment, "--", "sh", "-c", read)).split("\n"),
      );
      const wanted = clients[client].acknowledged.filter(({ atMs }) => atMs < (times?.get(data) ?? Infinity));
      const lost = wanted.filter(({ query }) => !stored.has(query));
      summary.push(
        `${data}${times ? ", restored" : ""}: ${wanted.length} writes acknowledged, ${lost.length} lost`,
      );
      expect(wanted).not.toBeEmpty();
      expect(lost).toEqual([]);
    }
  }

  function expectOneVolumePerPod(): void {
    const pairs = new Set(workloads.queueStarts().map(({ pod, volume }) => `${pod} ${volume}`));
    expect([...pairs]).toHaveLength(3);
  }

  beforeAll(tracked(setUp));
  afterAll(async () => {
    try {
      const all = Object.values(clients ?? {});
      await Promise.all(all.map((client) => client.stop()));
      console.log([...summary, ...all.map((client) => client.summary())].join("\n"));
      if (unfinished > 0 && fleet !== undefined)
        log(`the logs are in ${await saveLogs(fleet, deployments, all)}`);
    } finally {
      await backups?.close();
      await workloads?.close();
      await lab?.down();
    }
  });

  step(`acknowledges writes throughout ${minutes} minutes of faults and releases`, async () => {
    const rng = createRng(runSeed);
    const timeline = new Timeline(fleet, replicated);
    using _ = await timeline.observe();
    const faults = new Faults(lab, rng, timeline, log);
    const { book, forum, sleeper, ...others } = clients;
    const writers = [book, forum];
    for (const client of writers) client.start(2_000);
    sleeper.start(20_000);
    for (const client of Object.values(others)) client.start(5_000);
    const startMs = Date.now();
    while (Date.now() < startMs + minutes * 60_000 || !faults.hasEveryKind) {
      const machine = `n${1 + rng.int(members.length)}`;
      await faults.round(async () => {
        await workloads.upgradeRelease(machine);
        await workloads.updateQueue(machine);
        await workloads.forum.change(machine);
        await workloads.commit();
      });
      repairedMs = Date.now();
      // The next round waits only for a write, and so meets resyncs, merges and rollouts.
      await Promise.all(writers.map((client) => client.untilAcknowledged()));
      log(`round ${faults.rounds}: a write succeeded ${secondsSince(repairedMs)} s after the last repair`);
    }
    await workloads.forum.undo("n1");
    const counts = [...Map.groupBy(faults.injected, String)].map(([kind, { length }]) => `${kind} ${length}`);
    summary.push(
      `${faults.injected.length} faults in ${faults.rounds} rounds: ${counts.toSorted().join(", ")}`,
      `${workloads.commits} commits, ${workloads.helmVersion - 1} Helm upgrades, ${workloads.helmFailures.length} Helm retries`,
      `${workloads.forum.undone} undone releases, ${workloads.queueVersion - 1} updates of the StatefulSet`,
      ...summarizeGaps(timeline),
    );
    for (const { service, acknowledged } of writers) {
      const all = acknowledged.map(({ sentMs }) => Math.floor((sentMs - startMs) / periodMs));
      const periods = new Set(all.filter((period) => period >= 0));
      expect(periods.size, `the periods with a write to ${service}`).toBe(Math.max(...periods) + 1);
    }
  });

  step(
    "serves the last commit, the last Helm release and no undone release through every server",
    async () => {
      const { commits, helmVersion, repository } = workloads;
      for (const address of [...servers.map(addressOf), floatingAddress]) {
        await clients.site.untilPage(`commit ${commits}`, address);
        await clients.book.untilPage(`hello-${helmVersion} ${helmVersion}`, address);
        await clients.forum.untilPage("forum wanted", address);
      }
      await waitFor("the forum's worker runs the same release", async () => {
        const { out, errors } = await fleet.on("n1", "exec", "forum/app", "--", "cat", "/data/worker");
        return out === "wanted\n" || notYet(out + errors);
      });
      const applied = new RegExp(
        `commit ${repository.git("rev-parse", "--short=12", "HEAD")} .* is applied$`,
        "m",
      );
      await waitFor("GitOps reports the last commit", async () => {
        const { out, errors } = await fleet.on("n1", "gitops", "-n", "shop");
        return applied.test(out) || notYet(out + errors);
      });
    },
  );

  step("serves from the VM and from the machine behind NAT", async () => {
    expect(await clients.vm.untilPage()).not.toBe(hostKernel());
    for (const server of servers) await clients.home.untilPage("home", addressOf(server));
    expect((await fleet.client(natMachine).status()).relays?.length).toBeGreaterThan(0);
    summary.push(`all pages were current ${secondsSince(repairedMs)} s after the last repair`);
  });

  step("has every acknowledged row and upload, in intact databases and with two current copies", async () => {
    await Promise.all(Object.values(clients).map((client) => client.stop()));
    await expectWrites("n1");
  });

  step("has started and updated the StatefulSet in order, and kept each pod's volume", async () => {
    const { queueVersion } = workloads;
    await waitFor("the last update reaches all pods", () => workloads.startOrder(queueVersion).length === 3);
    await workloads.checkUpdateOrder("n1");
    expect(workloads.startOrder(1)).toEqual([0, 1, 2]);
    expect(workloads.misorderedUpdates).toEqual([]);
    expectOneVolumePerPod();
  });

  step("responds at the floating IP address from exactly one machine", async () => {
    const holder = await untilOneHolder(fleet, floatingAddress);
    await clients.site.untilPage();
    const [, mac = "no MAC"] = /ether (\S+)/.exec(await ipOn(fleet, holder, "link", "show", "eth0")) ?? [];
    expect(await ipOn(fleet, "sw", "neighbour", "show", floatingAddress)).toContain(mac);
  });

  step("wakes the sleeping service for one request, and stops it again", async () => {
    const untilAsleep = (): Promise<true> =>
      waitFor("the sleeper's server has exited", () =>
        fleet.containers("sleeper").every(({ pids }) => !pids.map(commOf).includes("httpd")),
      );
    await untilAsleep();
    expect(await clients.sleeper.request()).toMatchObject({ code: 0, out: "sleeper\n" });
    await untilAsleep();
  });

  step("runs the cron job again, and has run no due time twice", async () => {
    await waitFor("the cron job runs", () => workloads.dueTimes().some((due) => due * 1_000 > repairedMs));
    const times = workloads.dueTimes();
    summary.push(
      `${times.length} cron runs for ${(Math.max(...times) - Math.min(...times)) / 60 + 1} due times`,
    );
    expect(times).toEqual([...new Set(times)]);
  });

  step("shows every deployment as healthy, in ps on each machine and in the metrics", async () => {
    await untilAllAlive(fleet);
    for (const machine of members) {
      const listing = await untilNone(unhealthyDeployments, fleet, machine);
      expect(listing.map(({ namespace, name }) => `${namespace}/${name}`).toSorted()).toEqual(deployments);
    }
    summary.push(
      `ps showed no problem and no running backup ${secondsSince(repairedMs)} s after the last repair`,
    );
    await untilNone(wrongMetrics, fleet);
  });

  step("has no stray container or process", async () => {
    await untilNone(strayContainers, fleet);
    await untilNone(strayProcesses, fleet);
  });

  step("returns on new machines, with every write from before its last scheduled backups", async () => {
    await waitFor("each volume has a recent backup", async () => {
      const times = await backups.lastTimes();
      const sinceMs = Math.max(repairedMs - 360_000, clients.book.acknowledged[0]?.atMs ?? 0);
      const late = backedUp.filter((data) => (times.get(data) ?? 0) <= sinceMs);
      return late.length === 0 || notYet(`${late.join()} in ${JSON.stringify([...times])}`);
    });
    log(`the logs of the first fleet are in ${await saveLogs(fleet, deployments, Object.values(clients))}`);
    await backups.destroyFleet();
    const [lostMs, starts, times] = [Date.now(), workloads.queueStarts().length, await backups.lastTimes()];
    await backups.restore();
    await clients.forum.untilPage("forum wanted");
    await clients.book.untilPage();
    summary.push(`both applications served again ${secondsSince(lostMs)} s after the loss of all machines`);
    await expectWrites(spares[0], times);
    await waitFor("all pods of the StatefulSet start", () => {
      return (
        new Set(
          workloads
            .queueStarts()
            .slice(starts)
            .map(({ pod }) => pod),
        ).size === 3
      );
    });
    expectOneVolumePerPod();
  });
});
