/**
 * Measures the time from a machine's power loss until its work continues: for a stateless replica, for PostgreSQL
 * with each `failover`, and for the users of a shared volume. Each subject runs alone, and loses a machine that
 * leads its cohort as often as one that does not.
 * Run as root: `bun bench/failover.ts [--rounds 3] [--only stateless,fast,lease,shared] [--events]`.
 */
import { mkdirSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { defined } from "../src/model/assert.ts";
import { DatabaseWriters } from "../test/e2e/database-writers.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { labOf, untilCurrent } from "../test/e2e/replicated-lab.ts";
import { waitFor } from "../test/wait-for.ts";
import { median } from "./node/measure.ts";
import { formatSeries, verdict } from "./replicated-volumes/postgres.ts";
import { volumeNameOf } from "../src/manifest/compose/volumes/mount-lists.ts";

const { values } = parseArgs({
  options: { rounds: { type: "string" }, only: { type: "string" }, events: { type: "boolean" } },
});
const rounds = Number(values.rounds ?? 3);
const labels = {
  stateless: "a stateless replica runs",
  fast: "PostgreSQL commits, failover: fast",
  lease: "PostgreSQL commits, by default",
  shared: "all users of a shared volume serve, failover: fast",
};
type Subject = keyof typeof labels;
const isWanted = (subject: Subject): boolean => values.only?.split(",").includes(subject) ?? true;
const samples: { readonly subject: Subject; readonly leads: boolean; readonly ms: number }[] = [];
/** Creates a file outside all machines, whose time says when the container began its work. */
const noteAndIdle = "mktemp -p /notes; trap 'exit 0' TERM; sleep 3600 & wait";

const fleet = await Fleet.up("bfail", 3, { productionTimers: true });
const lab = labOf(fleet);
const notes = join(fleet.directory, "started");
try {
  mkdirSync(notes);
  // A secondary keeps its images, so the stateless replacement must not pull one either.
  await fleet.text("n1", "run", "--name=pull", "--everywhere", "--wait", fleet.image);
  await deleteAll();
  if (isWanted("stateless")) await measureStateless();
  if (isWanted("fast") || isWanted("lease")) await measurePostgres();
  if (isWanted("shared")) await measureSharedVolume();
  for (const leads of [false, true]) report(leads);
} finally {
  await fleet.down();
}

function alternating(): readonly boolean[] {
  return Array.from({ length: 2 * rounds }, (_, index) => index % 2 === 1);
}

async function deleteAll(): Promise<void> {
  await fleet.text("n1", "delete", "--all", "--yes", "--wait", "-n", "default");
}

async function measureStateless(): Promise<void> {
  for (const [index, leads] of alternating().entries()) {
    const name = `stateless${index}`;
    const [victim, other] = [`n${1 + (index % 3)}`, `n${1 + ((index + 1) % 3)}`];
    const path = join(fleet.directory, "stateless.json");
    const mounts = [{ bind: notes, target: "/notes", shared: true }];
    const program = { image: fleet.image, command: ["sh", "-c", noteAndIdle], mounts };
    writeFileSync(path, JSON.stringify({ name, ...program, place: { prefer: [`node=${victim}`] } }));
    await fleet.text(leads ? victim : other, "apply", "-f", path, "--wait");
    const { machine } = defined(fleet.containers(name)[0], "a container");
    await measure("stateless", machine, [name], (lostMs) => untilNoted(1, lostMs));
    await deleteAll();
  }
}

async function measurePostgres(): Promise<void> {
  const writers = await DatabaseWriters.prepare(fleet, ["postgresql"]);
  for (const failover of (["fast", "lease"] as const).filter(isWanted)) {
    await writers.apply("n1", { copies: 2, storage: "256Mi", failover });
    for (const leads of alternating()) {
      const primary = await placePrimary("db", "db", leads);
      await writers.untilWritten();
      await measure(failover, primary, ["db"], () => writers.untilWritten());
    }
  }
  console.log(`no lost row: ${verdict((await writers.problems("n1")).length === 0)}`);
  await deleteAll();
}

/** Each web replica serves the volume. The worker syncs a new file there, and fetches it from `web` by name. */
async function measureSharedVolume(): Promise<void> {
  const service = (script: string) => ({
    image: fleet.image,
    restart: "always",
    command: ["sh", "-ec", `${script}; ${noteAndIdle}`],
    volumes: ["uploads:/uploads", `${notes}:/notes`],
  });
  const upload = "cd /uploads; file=$$(cat /proc/sys/kernel/random/uuid); echo x | dd of=$$file conv=fsync";
  const services = {
    web: { ...service("httpd -h /uploads"), deploy: { replicas: 2 } },
    worker: service(`${upload}; until wget -qO- http://web/$$file; do usleep 50000; done`),
  };
  const uploads = { "x-muster-copies": 2, "x-muster-storage": "256Mi", "x-muster-failover": "fast" };
  const path = join(fleet.directory, "compose.yaml");
  writeFileSync(
    path,
    JSON.stringify({
      name: "default",
      services,
      volumes: { uploads, [volumeNameOf(notes)]: { "x-muster-multi-writer": true } },
    }),
  );
  await fleet.text("n1", "apply", "-f", path, "--wait", "--timeout=5m");
  for (const leads of alternating()) {
    const primary = await placePrimary("volume--uploads", "uploads", leads);
    await fleet.untilExactly("n1", "web", 2);
    await fleet.untilExactly("n1", "worker", 1);
    await measure("shared", primary, ["volume--uploads", "web", "worker"], (lostMs) => untilNoted(3, lostMs));
  }
}

/** Moves the primary to the cohort's leader or away from it, and returns its machine. */
async function placePrimary(deployment: string, volume: string, leads: boolean): Promise<string> {
  const { primary, secondary } = await untilCurrent(fleet, deployment);
  const leader = await fleet.leader("n1", deployment);
  if ((primary === leader) === leads) return primary;
  await fleet.text("n1", "volume", "move", volume, "--to", leads ? leader : secondary);
  return (await untilCurrent(fleet, deployment)).primary;
}

function untilNoted(count: number, sinceMs: number): Promise<number> {
  return waitFor(`${count} containers have begun their work`, () => {
    const times = readdirSync(notes).map((name) => statSync(join(notes, name)).mtimeMs);
    return times.filter((atMs) => atMs > sinceMs).length >= count ? Math.max(...times) : undefined;
  });
}

/** Cuts a machine's power, and boots it again. `resumed` returns the time at which the work continued. */
async function measure(
  subject: Subject,
  victim: string,
  deployments: readonly [string, ...string[]],
  resumed: (lostMs: number) => Promise<number>,
): Promise<void> {
  for (const name of deployments)
    await waitFor(`${name} has three voters`, async () => {
      const { members } = await fleet.cohort("n1", name);
      return members.filter(({ roles }) => roles.includes("voter")).length === 3;
    });
  const leads = (await fleet.leader("n1", deployments[0])) === victim;
  // The fault must not follow the phase of the failure detector's probes.
  await Bun.sleep(1_000 + 600 * Math.random());
  const lostMs = Date.now();
  await lab.kill(victim);
  const ms = (await resumed(lostMs)) - lostMs;
  samples.push({ subject, leads, ms });
  console.error(`${subject}: ${Math.round(ms)} ms without ${victim}${leads ? ", the leader" : ""}`);
  if (values.events === true)
    for (const name of deployments) await printEvents(victim === "n1" ? "n2" : "n1", name, lostMs);
  await lab.start(victim);
  await fleet.untilAllAlive();
}

async function printEvents(machine: string, name: string, sinceMs: number): Promise<void> {
  for (const line of (await fleet.text(machine, "events", name, "--json")).trim().split("\n")) {
    const { atMs, kind, message }: { atMs: number; kind: string; message: string } = JSON.parse(line);
    if (atMs > sinceMs) console.error(`  ${atMs - sinceMs} ms: ${name} ${kind}: ${message}`);
  }
}

function report(leads: boolean): void {
  const timesOf = (subject: string): readonly number[] =>
    samples.filter((one) => one.subject === subject && one.leads === leads).map(({ ms }) => ms);
  console.log(`milliseconds after the power loss of ${leads ? "the leader" : "a follower"}`);
  for (const [subject, label] of Object.entries(labels))
    if (timesOf(subject).length > 0) console.log(`  ${label}: ${formatSeries(timesOf(subject))}`);
  for (const [subject, baseline, limit] of [
    ["fast", "stateless", 3],
    ["fast", "lease", 0.3],
    ["shared", "fast", 1.5],
  ] as const) {
    if (!isWanted(subject) || !isWanted(baseline)) continue;
    const ratio = median(timesOf(subject)) / median(timesOf(baseline));
    console.log(
      `  ${subject} is ${ratio.toFixed(2)} of ${baseline}; at most ${limit}: ${verdict(ratio <= limit)}`,
    );
  }
}
