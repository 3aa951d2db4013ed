/** The `years` check. The long run compiles the simulator, and runs the years beside the days without a skip. */
import { join } from "node:path";
import { isLong, rounds, runSeed } from "../test/rounds.ts";

const root = join(import.meta.dir, "..");
/** The `fleets` check may write dist/fleets at the same time. */
const compiled = join(root, "dist", "years");

async function succeeds(...command: readonly string[]): Promise<boolean> {
  const child = Bun.spawn([...command], { cwd: root, stdout: "inherit", stderr: "inherit" });
  return (await child.exited) === 0;
}

async function runLong(): Promise<boolean> {
  const build = [process.execPath, "build", "--compile", "--aot", "sim/main.ts", "--outfile", compiled];
  if (!(await succeeds(...build))) return false;
  const outcomes = await Promise.all([
    succeeds(compiled, "--years=30", `--from=${runSeed}`, `--seeds=${rounds(0, 6)}`),
    succeeds(compiled, "--days=8", `--from=${runSeed}`, "--seeds=1"),
  ]);
  return outcomes.every(Boolean);
}

const passed = await (isLong
  ? runLong()
  : succeeds(process.execPath, "sim/main.ts", "--years=1", "--seeds=1"));
process.exit(passed ? 0 : 1);
