/**
 * Has systemd run `muster down --halt` when the machine goes off. Left alone, it would send SIGTERM to all containers at once, and
 * SIGKILL 90 s later.
 *
 * It is a unit of its own that the agent asks for, and no `ExecStop` of the service: the service has 20 s to end, which a restart of an
 * agent that hangs needs and a database may exceed. And units that are written already stay as they are in an upgrade.
 */
import { existsSync, readFileSync } from "node:fs";
import { runProgram } from "../../linux/run-program.ts";
import { quoted } from "./systemd-unit.ts";

export interface HaltUnitOptions {
  /** The words that start the program, without its arguments. */
  readonly command: readonly string[];
  readonly socketPath: string;
}

const timeoutMs = 30_000;

/** Does nothing unless this process is the main one of a service of systemd. Rejects with what systemd said. */
export async function askForHalt(options: HaltUnitOptions): Promise<void> {
  if (!existsSync("/run/systemd/system")) return;
  const service = serviceIn(readFileSync("/proc/self/cgroup", "utf8"));
  if (service === undefined) return;
  if ((await run("systemctl", "show", "--property=MainPID", "--value", service)) !== `${process.pid}`) return;
  // That of the agent before may name another program or socket; mostly there is none.
  await run("systemctl", "stop", haltUnitOf(service)).catch(() => undefined);
  await run(...haltUnitWords(service, options));
}

/** `groups` is a /proc/PID/cgroup. Services of a user's own systemd are unknown to the machine's. */
export function serviceIn(groups: string): string | undefined {
  return /^(?:\d+:name=systemd|0:):(?:\/[^/\n]+\.slice)+\/([^/\n]+\.service)$/m.exec(groups)?.[1];
}

function haltUnitOf(service: string): string {
  return `${service.slice(0, -".service".length).replace("@", "-")}-halt.service`;
}

export function haltUnitWords(service: string, { command, socketPath }: HaltUnitOptions): readonly string[] {
  // The unit also ends with the service. No shell tells that apart: systemd 252 spoils a `$` of a transient unit when it reloads.
  const stop = [...command, "down", "--halt", "--at-shutdown", "--socket", socketPath];
  const properties = [
    // Units end in reverse: this one while the agent and the network are still there.
    ...[`After=${service}`, `BindsTo=${service}`, "RemainAfterExit=yes"],
    // Properties have no specifiers.
    `ExecStop=${stop.map(quoted).join(" ").replaceAll("%%", "%")}`,
    // The agent bounds it, by the stop timeouts of what runs.
    "TimeoutStopSec=infinity",
  ];
  return [
    ...["systemd-run", "--quiet", "--collect", "--service-type=oneshot", `--unit=${haltUnitOf(service)}`],
    "--description=Stop of Muster's containers at shutdown",
    ...properties.map((property) => `--property=${property}`),
    "true",
  ];
}

/** Whether systemd is taking the machine down. */
export async function isShuttingDown(): Promise<boolean> {
  if (!existsSync("/run/systemd/system")) return false;
  return (await run("systemctl", "show", "--property=SystemState", "--value")) === "stopping";
}

async function run(...words: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await runProgram(words, { timeoutMs });
  if (exitCode !== 0) throw new Error(`${words[0]}: ${stderr.trim() || "no answer"}`);
  return stdout.trim();
}
