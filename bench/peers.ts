/**
 * Measures Muster, Docker Swarm, Nomad and Kubernetes with the same code, and prints Markdown tables.
 * bench/peers.sh installs them and runs this script. bench/results/peers.md describes the method.
 */
import { appendFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { errorMessage } from "../src/model/error-message.ts";
import { canRun } from "../test/integration/machine-needs.ts";
import { Cluster } from "./peers/cluster.ts";
import { docker } from "./peers/docker.ts";
import { buildImage, type Driver } from "./peers/driver.ts";
import { kubernetes } from "./peers/kubernetes.ts";
import { buildLargeImage, largeImage, serveLargeImage } from "./peers/large-image.ts";
import { muster } from "./peers/muster.ts";
import { nomad } from "./peers/nomad.ts";
import { plan, type Round, scenarios, type Subject, subjects } from "./peers/plan.ts";
import { formatReport, formatSample, type Sample } from "./peers/report.ts";
import { Scenarios } from "./peers/scenarios.ts";
import { swarm } from "./peers/swarm.ts";

const drivers: Readonly<Record<Subject, Driver>> = {
  muster,
  "muster-baseline": muster,
  "muster-busybox": muster,
  docker,
  swarm,
  nomad,
  kubernetes,
  "swarm-tuned": swarm,
  "swarm-tuned-prepulled": swarm,
  "nomad-tuned": nomad,
  "kubernetes-tuned": kubernetes,
};

const { values: options } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "../dist/muster") },
    baseline: { type: "string" },
    subjects: { type: "string" },
    scenarios: { type: "string" },
    skip: { type: "string", multiple: true, default: [] },
    rounds: { type: "string", default: "3" },
    services: { type: "string", default: "100" },
    samples: { type: "string", default: join(import.meta.dir, "../.tmp/peers/samples.jsonl") },
    report: { type: "boolean", default: false },
  },
});
const services = Number(options.services);
const run = new Date().toISOString();
const interruption = new AbortController();
const failures: string[] = [];
let clusters = 0;

function refuse(message: string): never {
  console.error(`error: ${message}`);
  process.exit(2);
}

function chosen<Name extends string>(option: "subjects" | "scenarios", known: readonly Name[]): Name[] {
  const unknown = (name: string): never =>
    refuse(`--${option} has no "${name}"; choose from ${known.join(",")}`);
  const names = options[option]?.split(",") ?? known;
  return names.map((name) => known.find((one) => one === name) ?? unknown(name));
}

function log(message: string): void {
  process.stderr.write(`${new Date(performance.now()).toISOString().slice(11, 19)} ${message}\n`);
}

function usesLargeImage({ subject, scenarios: names }: Round): boolean {
  return subject !== "muster-busybox" && names.some((name) => name === "pull" || name === "image-failover");
}

const largeImageDirectory = (archive: string): string => join(dirname(archive), "large-image");

/** Runs a round in a new cluster. A failure is recorded, and does not end the run. */
async function measure(round: Round, archive: string, onPowerCut: () => void): Promise<void> {
  const { subject } = round;
  const name = `peers${process.pid}x${++clusters}`;
  const cluster = new Cluster(name, dirname(archive), interruption.signal);
  const left = [...round.scenarios];
  try {
    await cluster.boot();
    if (usesLargeImage(round)) await serveLargeImage(cluster, largeImageDirectory(archive));
    const orchestrator = await drivers[subject].start(cluster, {
      isTuned: subject.includes("-tuned"),
      prepulls: subject.endsWith("-prepulled"),
      archive,
      binary: (subject === "muster-baseline" ? options.baseline : undefined) ?? options.binary,
    });
    log(`${subject} is ready for: ${left.join(", ")}`);
    const runner = new Scenarios(cluster, orchestrator, {
      services,
      pulledImage: usesLargeImage(round) ? largeImage : undefined,
      failoverTimeoutSeconds: round.overlaps ? 450 : 180,
      onPowerCut,
      record(measurement) {
        const sample: Sample = { run, subject, services, ...measurement };
        appendFileSync(options.samples, `${JSON.stringify(sample)}\n`);
        log(formatSample(sample));
      },
    });
    for (; left[0] !== undefined; left.shift()) await runner.run(left[0]);
  } catch (error) {
    if (interruption.signal.aborted) return;
    const logs = join(dirname(options.samples), name);
    cpSync(cluster.logs, logs, { recursive: true });
    failures.push(
      `${errorMessage(error)}; read the logs in ${logs}, and repeat with --subjects ${subject} --scenarios ${left.join(",")}`,
    );
    log(`error: ${failures.at(-1)}`);
  } finally {
    await cluster.remove();
  }
}

async function measureAll(): Promise<void> {
  for (const option of ["services", "rounds"] as const)
    if (!/^[1-9]\d*$/.test(options[option])) refuse(`--${option} must be a positive integer`);
  const pairs = subjects.flatMap((subject) => scenarios.map((scenario) => `${subject}:${scenario}`));
  for (const pair of options.skip)
    if (!pairs.includes(pair)) refuse(`--skip needs a known SUBJECT:SCENARIO, not "${pair}"`);
  if (options.baseline !== undefined && !existsSync(options.baseline))
    refuse(`--baseline names ${options.baseline}, which does not exist`);
  if (options.baseline === undefined && options.subjects?.includes("muster-baseline") === true)
    refuse("the subject muster-baseline needs --baseline FILE");
  const installed = chosen("subjects", subjects)
    .filter((name) => name !== "muster-baseline" || options.baseline !== undefined)
    .filter((name) => canRun(name, drivers[name].programs));
  const limits = { roundsMax: Number(options.rounds), skipped: options.skip };
  const phases = plan(installed, chosen("scenarios", scenarios), limits);
  if (phases.length === 0) refuse("no installed subject has these scenarios; see bench/results/peers.md");
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => interruption.abort());
  // Ctrl-C also ends a program that reads the output, which must not prevent the cleanup.
  process.stderr.on("error", () => interruption.abort());
  mkdirSync(dirname(options.samples), { recursive: true });
  // /tmp may be in memory, where an fsync costs nothing.
  const directory = mkdtempSync("/var/tmp/muster-");
  try {
    const archive = await buildImage(directory);
    if (phases.some(([, rounds]) => rounds.some(usesLargeImage)))
      log(`the large image has ${await buildLargeImage(largeImageDirectory(archive))}`);
    for (const [name, rounds] of phases) {
      const started: Promise<unknown>[] = [];
      for (const round of rounds) {
        if (interruption.signal.aborted) break;
        if (started.length === 0) log(`phase: ${name}`);
        const cut = Promise.withResolvers<void>();
        const done = measure(round, archive, cut.resolve).catch((error) =>
          failures.push(errorMessage(error)),
        );
        started.push(done);
        await (round.overlaps ? Promise.race([done, cut.promise]) : done);
      }
      await Promise.all(started);
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

if (!options.report) await measureAll();
if (existsSync(options.samples)) {
  const lines = readFileSync(options.samples, "utf8").match(/.+/g) ?? [];
  console.log(formatReport(lines.map((line): Sample => JSON.parse(line))));
} else failures.push(`${options.samples} has no samples yet`);
for (const failure of failures) log(`error: ${failure}`);
process.exit(interruption.signal.aborted ? 130 : Math.min(1, failures.length));
