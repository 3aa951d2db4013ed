/**
 * Makes systemd halt the node at shutdown (halt-child.ts). Otherwise systemd would send SIGTERM to all containers
 * simultaneously, and SIGKILL 90 s later.
 *
 * The agent creates a transient unit instead of using its service's `ExecStop`. The unit also works while the
 * service is stopped or absent, and the service's stop timeout of 20 s may be too short for a database.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { runProgram } from "../../../linux/run-program.ts";
import { shortId } from "../../../model/ids.ts";
import type { RunningNode } from "../../../node/compose.ts";
import type { UpConfig } from "../agent/up-config.ts";
import { selfCommand } from "../self-command.ts";
import { requireRootOwned } from "./root-owned.ts";
import { dockerDropIn, quoted } from "./service-unit.ts";

interface AgentSettings {
  readonly socketPath: string;
  readonly dataDirectory: string;
  readonly config: UpConfig;
}

/** The settings of the last agent that started. After an upgrade, a later release may read the record. */
export interface HaltRecord extends AgentSettings {
  readonly workingDirectory: string;
  readonly env: Readonly<Record<string, string | undefined>>;
}

export interface HaltUnitOptions {
  readonly unit: string;
  /** The command that starts Muster, without arguments. */
  readonly command: readonly string[];
  readonly recordPath: string;
  readonly scopes: NonNullable<RunningNode["scopes"]>;
  /** The service in which the agent runs, if any. */
  readonly service: string | undefined;
}

const timeoutMs = 30_000;
/** The variables that an agent needs to reach its peers and its CNI plugins. */
const neededVariable = /^(CNI_PATH|SSL_CERT_\w+|\w+_proxy)$/i;

/** Registers the halt unit. Does nothing without systemd. Rejects if systemd fails, or if another user can change Muster. */
export async function registerHaltUnit({ scopes, api }: RunningNode, settings: AgentSettings): Promise<void> {
  // During a shutdown, the previous agent's unit halts this agent.
  if (scopes === undefined || (await isShuttingDown())) return;
  const node = shortId(api.fleet.status().id);
  const [unit, recordPath] = [`muster-halt-${node}.service`, `/run/muster-${node}.halt`];
  // The previous agent's unit may name another binary or service.
  await run("systemctl", "stop", unit).catch(() => undefined);
  await requireRootOwned(selfCommand());
  const { invite: _secret, ...config } = settings.config;
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => neededVariable.test(name)));
  const record: HaltRecord = { ...settings, config, env, workingDirectory: process.cwd() };
  writeFileSync(recordPath, JSON.stringify(record), { mode: 0o600 });
  const service = serviceIn(readFileSync("/proc/self/cgroup", "utf8"));
  await run(...haltUnitCommand({ unit, command: selfCommand(), recordPath, scopes, service }));
  // The order is meant for the stop. The start must not wait for Docker, the network or cloud-init.
  await run("systemctl", "start", "--job-mode=ignore-dependencies", unit);
  if (service !== undefined && renewDockerDropIn(service)) await run("systemctl", "daemon-reload");
}

/**
 * Replaces an old drop-in for Docker, which enables forwarding without the routing guard. An upgrade of the single binary
 * leaves that file in place. Returns true if the file changed.
 */
export function renewDockerDropIn(service: string, units = "/etc/systemd/system"): boolean {
  const path = `${units}/docker.service.d/${service}.conf`;
  if (!existsSync(path) || !readFileSync(path, "utf8").includes("echo 1 >/proc/sys/net/ipv4/ip_forward"))
    return false;
  writeFileSync(path, dockerDropIn(service, selfCommand()));
  return true;
}

/**
 * Returns the system service named in `groups`, the content of /proc/PID/cgroup. User services are ignored,
 * because the system instance of systemd does not manage them.
 */
export function serviceIn(groups: string): string | undefined {
  return /^(?:\d+:name=systemd|0:):(?:\/[^/\n]+\.slice)+\/([^/\n]+\.service)$/m.exec(groups)?.[1];
}

export function haltUnitCommand(options: HaltUnitOptions): readonly string[] {
  const { unit, command, recordPath, scopes, service = "muster.service" } = options;
  const stop = [...command, "internal-halt", recordPath];
  const properties = [
    // Units stop in reverse start order, so all of these still run while the halt unit stops.
    `After=${service} ${scopes.containers} ${scopes.helpers} network-online.target docker.service containerd.service`,
    ...[`BindsTo=${scopes.helpers}`, "RemainAfterExit=yes", "IgnoreOnIsolate=yes", "TasksMax=infinity"],
    // systemd does not expand % specifiers in the properties of a transient unit, so undo the escaping of
    // `quoted`.
    `ExecStop=${stop.map(quoted).join(" ").replaceAll("%%", "%")}`,
    `ExecStopPost=/bin/rm -f ${recordPath}`,
    // The halt unit needs no timeout, because the agent kills each container after the container's stop
    // timeout.
    "TimeoutStopSec=infinity",
    "KillSignal=SIGKILL",
  ];
  return [
    ...["systemd-run", "--quiet", "--collect", "--no-block", "--service-type=oneshot", `--unit=${unit}`],
    "--description=Stop Muster's containers at shutdown",
    `--setenv=PATH=${process.env["PATH"] ?? ""}`,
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
