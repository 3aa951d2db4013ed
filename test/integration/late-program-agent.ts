/**
 * Starts a tool or a daemon of the replicated disks, prints its pid, and kills itself. The child waits for the
 * file `go`, as if a busy machine had not scheduled it yet. Arguments: `tool` or `daemon`, and a directory.
 */
import { writeSync } from "node:fs";
import { RunDirectory } from "../../src/adapters/replicated-disks/qemu/run-directory.ts";
import { runTool } from "../../src/adapters/replicated-disks/qemu/tools.ts";

const [kind = "", directory = ""] = process.argv.slice(2);
const run = new RunDirectory(directory);
const { spawn } = Bun;
const delay = ["sh", "-c", 'until [ -e "$0" ]; do sleep 0.01; done; exec "$@"', run.at("go")];

Reflect.set(Bun, "spawn", (argv: string[], options: object) => {
  writeSync(1, String(spawn([...delay, ...argv], options).pid));
  process.kill(process.pid, "SIGKILL");
});

const argv = ["touch", run.at("ran")];
await (kind === "tool" ? runTool(...argv) : run.start("daemon", argv));
