/** Dumps and restores through `run` and `exec` while an agent or the command dies. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("broken streams", () => {
  let fleet: Fleet;
  let results = "";
  const onN2 = () => ["--constraint", "node=n2", "-v", `${results}:/results`];
  beforeAll(async () => {
    fleet = await Fleet.up("broken", 3);
    results = join(fleet.directory, "results");
    mkdirSync(results);
    await fleet.text("n1", "run", "--name", "db", "--wait", ...onN2(), fleet.image, "sleep", "100000");
  });
  afterAll(async () => {
    await fleet?.down();
  });

  /** Starts a command, and resolves when its program has printed something. */
  const begin = async (machine: string, ...args: readonly string[]) => {
    const child = fleet.start(machine, ...args);
    child.stdin.write("row\n");
    await child.stdin.flush();
    await child.stdout.getReader().read();
    return child;
  };
  /** A child of the shell creates a file when it sees EOF on stdin. */
  const restore = (name: string) => ["sh", "-c", `(cat; touch /results/${name}); true`];
  const beginRestores = (machine: string, name: string) =>
    Promise.all([
      begin(machine, "run", "--rm", "-i", "--name", name, ...onN2(), fleet.image, ...restore(`${name}-run`)),
      begin(machine, "exec", "-i", "db", ...restore(`${name}-exec`)),
    ]);
  const untilRestoresExit = (name: string) =>
    waitFor("both restores have exited", async () => {
      const pids = [...fleet.containers("db"), ...fleet.containers(name)].flatMap((one) => one.pids);
      return pids.length === 1 || notYet(`${pids.length} processes run`);
    });

  test("a killed agent makes every stream exit with 125, and no program sees the end of its input", async () => {
    const dump = ["sh", "-c", "echo row; until [ -e /results/go ]; do sleep 0.1; done; echo last"];
    const commands = [
      ...(await beginRestores("n1", "remote")),
      ...(await beginRestores("n2", "local")),
      await begin("n1", "run", "--rm", ...onN2(), fleet.image, ...dump),
      await begin("n1", "exec", "db", ...dump),
    ];
    await fleet.lab("kill-agent", "n2");
    await Bun.write(join(results, "go"), "");
    await untilRestoresExit("remote");
    await untilRestoresExit("local");
    await fleet.lab("start-agent", "n2");
    expect(await Promise.all(commands.map(({ exited }) => exited))).toEqual(commands.map(() => 125));
    expect(readdirSync(results)).toEqual(["go"]);
    await fleet.untilAllAlive();
  });

  test("a killed command kills the programs that read its input", async () => {
    for (const command of await beginRestores("n1", "killed")) command.kill("SIGKILL");
    await untilRestoresExit("killed");
    expect(readdirSync(results).filter((name) => name.startsWith("killed"))).toEqual([]);
  });

  test("a second command cannot attach to a run with input, and complete input ends normally", async () => {
    const commands = await beginRestores("n1", "whole");
    expect(await fleet.on("n1", "attach", "whole")).toMatchObject({ code: 1 });
    for (const command of commands) await command.stdin.end();
    expect(await Promise.all(commands.map(({ exited }) => exited))).toEqual([0, 0]);
    expect(readdirSync(results)).toEqual(expect.arrayContaining(["whole-exec", "whole-run"]));
  });
});
