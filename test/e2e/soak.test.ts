/**
 * One fleet with every feature, upgraded from the base release and then kept under overlapping faults. The
 * tests build on each other. After the first one, no command changes the fleet.
 *
 * Four machines start with the ingress, GitOps and a cron job, and are upgraded one at a time. The fleet then
 * gains a machine behind NAT, a floating IP, a service that scales to zero, a VM, and a Helm release with a
 * replicated PostgreSQL.
 *
 * Each round begins with a Helm upgrade and a Git commit. Two or three overlapping faults of up to 40 s
 * follow: power cuts that lose unsynced writes, killed or paused agents, partitions, killed containers and
 * drains. Every twelfth round cuts the power of all machines. Clients outside the fleet send HTTPS requests
 * to the floating IP throughout, and insert one row per second.
 *
 * A write must succeed after each round and in each period of three minutes, and the cron job must run no due
 * time twice. At the end, PostgreSQL has every acknowledged row and two current copies, the last commit and
 * Helm release are live, every service responds, and one machine has the floating IP. `ps` shows no problem,
 * and agrees with the metrics and the running processes.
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
import { Client } from "./soak/client.ts";
import { Faults } from "./soak/faults.ts";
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
  natMachine,
  servers,
  startMachines,
  upgradeServers,
} from "./soak/machines.ts";
import { floatingAddress, Workloads, type Service } from "./soak/workloads.ts";

const minutes = Number(process.env["SOAK_MINUTES"] ?? 30);
if (!(minutes > 0)) throw new Error("SOAK_MINUTES must be a positive number");
const failureTimeoutFactor = Number(process.env["SOAK_TIMEOUT_FACTOR"] ?? 1);
/** The faults of one round last for less than a minute, so each period has several repairs. */
const periodMs = 180_000;
const deployments = [
  ...["default/db", "default/home", "default/sleeper", "default/vm", "default/web"],
  ...["muster/entrance", "muster/floating-ip", "shop/cron", "shop/gitops", "shop/site"],
];

async function canSoak(): Promise<boolean> {
  const missing = [
    missingForIngress(),
    missingKubernetesClients(),
    (await missingRelease(baseRelease)) ?? [],
  ];
  const needs = [...missing.flat(), ...vmPrograms, "git", "wg", "wireguard-go"];
  return canRun("the soak test", needs) && canReplicate("the soak test");
}

const log = (line: string): void => console.log(`${new Date().toISOString()} ${line}`);
const secondsSince = (timeMs: number): number => Math.round((Date.now() - timeMs) / 1_000);

describe.skipIf(!isLong || !(await canSoak()))("a fleet with every feature", () => {
  let lab: IngressLab;
  let fleet: Fleet;
  let workloads: Workloads;
  let clients: Readonly<Record<Service, Client>>;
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
      site: new Client(lab, "site", /^commit/),
      sleeper: new Client(lab, "sleeper", /^sleeper/),
      vm: new Client(lab, "vm", /^\d+\.\d+/),
      home: new Client(lab, "home", /^home/),
    };
    log(`installing on ${baseRelease.version} in ${fleet.directory}`);
    await workloads.installOld(program);
    await clients.site.untilPage("commit 1", addressOf("n1"));
    await waitFor("the cron job runs", () => workloads.dueTimes().length > 0);
    log("upgrading");
    await workloads.commit();
    await upgradeServers(fleet, settings);
    await clients.site.untilPage("commit 2", addressOf("n1"));
    log("adding the remaining workloads");
    await joinBehindNat(fleet, settings);
    await workloads.installNew();
    for (const client of Object.values(clients)) await client.untilPage();
    await untilCurrent(fleet);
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
      await workloads?.close();
      await lab?.down();
    }
  });

  step(`acknowledges writes throughout ${minutes} minutes of faults, commits and Helm upgrades`, async () => {
    const rng = createRng(runSeed);
    const faults = new Faults(lab, rng, log);
    const { book, sleeper, ...others } = clients;
    book.start(1_000);
    sleeper.start(20_000);
    for (const client of Object.values(others)) client.start(5_000);
    const startMs = Date.now();
    const delays: number[] = [];
    while (Date.now() < startMs + minutes * 60_000) {
      await workloads.upgradeRelease(`n${1 + rng.int(fleet.machines.length)}`);
      await workloads.commit();
      await faults.round();
      repairedMs = Date.now();
      // The next round waits only for a write, and so meets resyncs, merges and rollouts.
      await book.untilAcknowledged();
      delays.push(secondsSince(repairedMs));
      log(`round ${faults.rounds}: a write succeeded ${delays.at(-1)} s after the last repair`);
    }
    const counts = [...Map.groupBy(faults.injected, String)].map(([kind, { length }]) => `${kind} ${length}`);
    delays.sort((a, b) => a - b);
    summary.push(
      `${faults.injected.length} faults in ${faults.rounds} rounds: ${counts.toSorted().join(", ")}`,
      `${workloads.commits} commits, ${workloads.helmVersion - 1} Helm upgrades, ${workloads.helmFailures.length} Helm retries`,
      `first write after a round: median ${delays[delays.length >> 1]} s, longest ${delays.at(-1)} s`,
    );
    const periods = new Set(book.acknowledged.map(({ sentMs }) => Math.floor((sentMs - startMs) / periodMs)));
    expect(periods.size, "the periods with an acknowledged write").toBe(Math.max(...periods) + 1);
  });

  step("serves the last commit and the last Helm release through every server", async () => {
    const { commits, helmVersion, repository } = workloads;
    for (const address of [...servers.map(addressOf), floatingAddress]) {
      await clients.site.untilPage(`commit ${commits}`, address);
      await clients.book.untilPage(`hello-${helmVersion} ${helmVersion}`, address);
    }
    const applied = new RegExp(
      `commit ${repository.git("rev-parse", "--short=12", "HEAD")} .* is applied$`,
      "m",
    );
    await waitFor("GitOps reports the last commit", async () => {
      const { out, errors } = await fleet.on("n1", "gitops", "-n", "shop");
      return applied.test(out) || notYet(out + errors);
    });
  });

  step("serves from the VM and from the machine behind NAT", async () => {
    expect(await clients.vm.untilPage()).not.toBe(hostKernel());
    for (const server of servers) await clients.home.untilPage("home", addressOf(server));
    expect((await fleet.client(natMachine).status()).relays?.length).toBeGreaterThan(0);
    summary.push(`all pages were current ${secondsSince(repairedMs)} s after the last repair`);
  });

  step("has every acknowledged row, in an intact database with two current copies", async () => {
    await Promise.all(Object.values(clients).map((client) => client.stop()));
    await untilCurrent(fleet);
    const inDatabase = (...words: readonly string[]): Promise<string> =>
      fleet.text("n1", "exec", "db", "--", ...words);
    const stored = new Set((await inDatabase("psql", "-Atc", "SELECT query FROM visits")).split("\n"));
    const lost = clients.book.acknowledged.filter(({ query }) => !stored.has(query));
    summary.push(`${clients.book.acknowledged.length} rows acknowledged, ${lost.length} lost`);
    expect(lost).toEqual([]);
    expect(await inDatabase("postgresql-check")).toBe("ok\n");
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
    await fleet.untilAllAlive();
    for (const machine of fleet.machines) {
      const listing = await untilNone(unhealthyDeployments, fleet, machine);
      expect(listing.map(({ namespace, name }) => `${namespace}/${name}`).toSorted()).toEqual(deployments);
    }
    summary.push(`ps showed no problem ${secondsSince(repairedMs)} s after the last repair`);
    await untilNone(wrongMetrics, fleet);
  });

  step("has no stray container or process", async () => {
    await untilNone(strayContainers, fleet);
    await untilNone(strayProcesses, fleet);
  });
});
