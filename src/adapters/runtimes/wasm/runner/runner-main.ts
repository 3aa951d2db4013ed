/**
 * The runner: runs a WebAssembly file inside its container. The first process only handles signals and
 * HTTP connections. WebAssembly runs in child processes, because a busy module blocks its process's event
 * loop, and the kernel discards the signals that PID 1 does not handle.
 */
import { statSync } from "node:fs";
import { constants } from "node:os";
import { FileSyscalls } from "../../../../linux/file-syscalls.ts";
import { wasmHeaderBytes, wasmKindOf } from "../../../../model/images/wasm.ts";
import { sendReply, startChild, type Program, type Task, type Transpiled } from "./child.ts";
import { exitCodes, report, RunnerFailure } from "./failure.ts";
import { candidatePaths, programEnvironment, type RunnerSettings } from "./launch.ts";

const { SIGINT, SIGKILL, SIGQUIT, SIGSTOP, SIGTERM } = constants.signals;
const signalExitBase = 128;

/** Takes `run SETTINGS COMMAND...` or `child PARENT-PID`, and returns the exit code. */
export async function runnerMain([role, parameter = "", ...args]: readonly string[]): Promise<number> {
  try {
    if (role === "run") return await supervise(JSON.parse(parameter), args);
    if (role === "child") return await performTask(Number(parameter));
    throw new RunnerFailure("the runner is an internal program that only the agent may run", 2);
  } catch (error) {
    return report(error);
  }
}

async function supervise(settings: RunnerSettings, args: readonly string[]): Promise<number> {
  // A config reload sends one of these. They would kill a runner that is not PID 1, as with `init: true`.
  for (const name of ["SIGHUP", "SIGUSR1", "SIGUSR2"]) process.on(name, () => {});
  const stopped = stopRequest(settings.stopSignal);
  const run = (task: Task) => Promise.race([stopped, startChild(settings.command, task).exited]);
  const program = findProgram(args);
  if ((await kindOf(program.path)) === "module") return run({ kind: "module", program });
  const component = await Promise.race([stopped, transpileInChild(settings, program)]);
  if (typeof component === "number") return component;
  if (component.world === "command") return run({ kind: "command", program, component });
  return (await import("../http/server.ts")).serve({ settings, program, component }, stopped);
}

/** Resolves with the exit code for the first signal that asks the program to stop. */
function stopRequest(stopSignal: number): Promise<number> {
  const handled = [SIGINT, SIGQUIT, SIGTERM, stopSignal].filter((one) => one !== SIGKILL && one !== SIGSTOP);
  return new Promise((resolve) => {
    for (const [name, signal] of Object.entries(constants.signals))
      if (handled.includes(signal)) process.on(name, () => resolve(signalExitBase + signal));
  });
}

function findProgram(args: readonly string[]): Program {
  const [command = ""] = args;
  const env = programEnvironment(process.env, process.cwd());
  const path = candidatePaths(command, process.cwd(), env["PATH"]).find((candidate) =>
    statSync(candidate, { throwIfNoEntry: false })?.isFile(),
  );
  if (path === undefined) throw new RunnerFailure(`${command}: no such file`, exitCodes.notFound);
  return { path, args, env };
}

async function kindOf(path: string): Promise<"module" | "component"> {
  const kind = wasmKindOf(await Bun.file(path).slice(0, wasmHeaderBytes).bytes());
  if (kind !== undefined) return kind;
  throw new RunnerFailure(`${path} is not WebAssembly: name a .wasm file, or remove runtime: wasm`);
}

/** Returns the component, or the exit code of a failure. The transpiler's memory is freed with its process. */
async function transpileInChild({ command }: RunnerSettings, program: Program): Promise<Transpiled | number> {
  let component: Transpiled | undefined;
  const child = startChild(command, { kind: "transpile", program }, (reply) => {
    if (reply.kind === "transpiled") component = reply.component;
    child.kill(SIGKILL);
  });
  const exitCode = await child.exited;
  return component ?? exitCode;
}

async function performTask(parent: number): Promise<number> {
  // The parent is not PID 1 in an exec session, so its exit alone would not end this process.
  new FileSyscalls().dieWithParent(SIGKILL);
  if (process.ppid !== parent) return exitCodes.cannotRun;
  const task = await new Promise<Task>((resolve) => process.on("message", resolve));
  switch (task.kind) {
    case "module":
      return (await import("../module/run-module.ts")).runModule(task.program);
    case "command":
      return (await import("../component/run-command.ts")).runCommand(task.program, task.component);
    case "http":
      return (await import("../http/handler.ts")).handleRequests(task.program, task.component, task.socket);
    case "transpile": {
      const { transpile } = await import("../component/transpile.ts");
      sendReply({ kind: "transpiled", component: await transpile(task.program.path) });
      // The parent kills this process once the whole reply has arrived.
      return new Promise(() => {});
    }
  }
}
