/**
 * Measures `volume import` of a folder over ssh, and compares it with `tar | ssh tar` to the same disk. The files are
 * random, and the source is in the page cache. Run as root.
 */
import { randomBytes } from "node:crypto";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { defined } from "../src/model/assert.ts";
import { mustRun } from "../test/e2e/binary.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { Laptop } from "../test/e2e/sshd.ts";
import { median, memoryUsageOf, withDescendants } from "./node/measure.ts";

const { values } = parseArgs({ options: { rounds: { type: "string", default: "3" } } });
const ratioMax = 2;
/** The peak of a garbage-collected process varies by this much between two runs of one size. */
const growthMaxMiB = 32;
const cases = [
  { name: "200 MB", files: 4, fileBytes: 50e6 },
  { name: "2 GB", files: 40, fileBytes: 50e6 },
  { name: "50,000 files of 4 kB", files: 50_000, fileBytes: 4_000 },
] as const;

const fleet = await Fleet.up("bimport", 2, { productionTimers: true });

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  await mustRun(["sync", "-f", fleet.directory]);
  const startedAt = performance.now();
  await work();
  return (performance.now() - startedAt) / 1_000;
}

try {
  const laptop = await Laptop.beside(fleet);
  const host = `ssh://root@n1${join(fleet.dataDirectory("n1"), "muster.sock")}`;
  const [source, target] = [join(laptop.home, "source"), join(fleet.directory, "baseline")];

  async function baseline(destination: string, after = ""): Promise<number> {
    const script = `tar -C "$1" -c . | "$2" ${destination} "mkdir $3 && tar -C $3 -x ${after}"`;
    const ssh = join(laptop.home, "bin/ssh");
    const seconds = await secondsOf(() =>
      fleet.inSwitch("bash", "-o", "pipefail", "-c", script, "bash", source, ssh, target),
    );
    rmSync(target, { recursive: true });
    return seconds;
  }

  async function importTo(node: string) {
    const peak = { cliMiB: 0, agentMiB: 0 };
    const seconds = await secondsOf(async () => {
      const command = laptop.start("--host", host, "volume", "import", "volume:data", source, "--node", node);
      const agents = fleet.agentPids(node);
      const timer = setInterval(() => {
        peak.cliMiB = Math.max(peak.cliMiB, memoryUsageOf([command.pid]).pssMiB);
        peak.agentMiB = Math.max(peak.agentMiB, memoryUsageOf(withDescendants(agents)).pssMiB);
      }, 250);
      const [errors, code] = await Promise.all([command.stderr.text(), command.exited]);
      clearInterval(timer);
      if (code !== 0) throw new Error(errors);
    });
    await fleet.text(node, "volume", "rm", "volume:data", "--yes");
    return { seconds, ...peak };
  }

  const results = [];
  for (const { name, files, fileBytes } of cases) {
    rmSync(source, { recursive: true, force: true });
    for (let index = 0; index < files; index++) {
      const folder = join(source, String(Math.floor(index / 500)));
      mkdirSync(folder, { recursive: true });
      writeFileSync(join(folder, String(index)), randomBytes(fileBytes));
    }
    const rounds = [];
    for (let round = 0; round < Number(values.rounds); round++) {
      const [tar, syncedTar] = [await baseline("root@n1"), await baseline("root@n1", `&& sync -f ${target}`)];
      const direct = await importTo("n1");
      const jump = await baseline("-J root@n1 root@n2");
      rounds.push({ tar, syncedTar, jump, forwarded: (await importTo("n2")).seconds, ...direct });
    }
    results.push({
      name,
      tar: median(rounds.map(({ tar }) => tar)),
      syncedTar: median(rounds.map(({ syncedTar }) => syncedTar)),
      import: median(rounds.map(({ seconds }) => seconds)),
      cliMiB: median(rounds.map(({ cliMiB }) => cliMiB)),
      agentMiB: median(rounds.map(({ agentMiB }) => agentMiB)),
      tarToOtherNode: median(rounds.map(({ jump }) => jump)),
      importToOtherNode: median(rounds.map(({ forwarded }) => forwarded)),
    });
  }
  console.table(
    results.map((row) =>
      Object.fromEntries(
        Object.entries(row).map(([key, value]) => [
          key,
          typeof value === "number" ? value.toFixed(1) : value,
        ]),
      ),
    ),
  );
  const [small, large] = [defined(results[0], "the first case"), defined(results[1], "the second case")];
  const ratio = large.import / large.tar;
  const growthMiB = Math.max(large.cliMiB - small.cliMiB, large.agentMiB - small.agentMiB);
  console.log(
    `2 GB take ${ratio.toFixed(2)} times as long as tar without a sync (target: at most ${ratioMax})`,
  );
  console.log(
    `memory grows by ${growthMiB.toFixed(0)} MiB from 200 MB to 2 GB (target: at most ${growthMaxMiB})`,
  );
  if (!(ratio <= ratioMax && growthMiB <= growthMaxMiB)) process.exitCode = 1;
} finally {
  await fleet.down();
}
