/**
 * Makes systemd run `muster down --halt` at shutdown. Otherwise systemd would send SIGTERM to all containers
 * simultaneously, and SIGKILL 90 s later.
 *
 * The agent creates a separate transient unit instead of using its service's `ExecStop`, for two reasons. The
 * service's stop timeout is 20 s, which is needed to restart a hung agent but may be too short for a
 * database. Also, an upgrade does not rewrite installed unit files.
 */
import { existsSync, readFileSync } from "node:fs";
import { runProgram } from "../../../linux/run-program.ts";
import { quoted } from "./service-unit.ts";

export interface HaltUnitOptions {
  /** The command that starts Muster, without arguments. */
  readonly command: readonly string[];
  readonly socketPath: string;
}

const timeoutMs = 30_000;

/**
 * Registers the halt unit. Does nothing unless the agent is the main process of a systemd service. Rejects
 * with systemd's error message.
 */
export async function registerHaltUnit(options: HaltUnitOptions): Promise<void> {
  if (!existsSync("/run/systemd/system")) return;
  const service = serviceIn(readFileSync("/proc/self/cgroup", "utf8"));
  if (service === undefined) return;
  if ((await run("systemctl", "show", "--property=MainPID", "--value", service)) !== `${process.pid}`) return;
  // Stop any halt unit that the previous agent left, because that unit may name another binary or socket.
  // Usually none exists.
  await run("systemctl", "stop", haltUnitOf(service)).catch(() => undefined);
  await run(...haltUnitCommand(service, options));
}

/**
 * Returns the system service named in `groups`, the content of /proc/PID/cgroup. User services are ignored,
 * because the system instance of systemd does not manage them.
 */
export function serviceIn(groups: string): string | undefined {
  return /^(?:\d+:name=systemd|0:):(?:\/[^/\n]+\.slice)+\/([^/\n]+\.service)$/m.exec(groups)?.[1];
}

function haltUnitOf(service: string): string {
  return `${service.slice(0, -".service".length).replace("@", "-")}-halt.service`;
}

export function haltUnitCommand(
  service: string,
  { command, socketPath }: HaltUnitOptions,
): readonly string[] {
  // systemd runs `stop` whenever the agent's service stops, so `--at-shutdown` makes the command do nothing
  // except at shutdown. The check cannot be a shell expression, because systemd 252 corrupts a `$` in a
  // transient unit on reload.
  const stop = [...command, "down", "--halt", "--at-shutdown", "--socket", socketPath];
  const properties = [
    // Units stop in reverse start order, so the halt unit stops while the agent and the network are still up.
    ...[`After=${service}`, `BindsTo=${service}`, "RemainAfterExit=yes"],
    // systemd does not expand % specifiers in the properties of a transient unit, so undo the escaping of
    // `quoted`.
    `ExecStop=${stop.map(quoted).join(" ").replaceAll("%%", "%")}`,
    // The halt unit needs no timeout, because the agent kills each container after the container's stop
    // timeout.
    "TimeoutStopSec=infinity",
  ];
  return [
    ...["systemd-run", "--quiet", "--collect", "--service-type=oneshot", `--unit=${haltUnitOf(service)}`],
    "--description=Stop Muster's containers at shutdown",
    ...properties.map((property) => `--property=${property}`),
    "true",
  ];
}

/** Returns whether systemd is shutting the machine down. */
export async function isShuttingDown(): Promise<boolean> {
  if (!existsSync("/run/systemd/system")) return false;
  return (await run("systemctl", "show", "--property=SystemState", "--value")) === "stopping";
}

async function run(...args: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await runProgram(args, { timeoutMs });
  if (exitCode !== 0) throw new Error(`${args[0]} failed: ${stderr.trim() || "no error output"}`);
  return stdout.trim();
}
