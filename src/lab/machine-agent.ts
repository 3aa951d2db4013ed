/** Starts, finds and kills a lab machine's agent from the host. */
import { openSync, closeSync, existsSync, readFileSync } from "node:fs";
import { agentEnvironment } from "../cli/machine/agent/environment.ts";
import { MusterClient } from "../client/muster-client.ts";
import { noOverlayTaint } from "../model/fleet/labels-and-taints.ts";
import { hasKernelWireguard, wireguardProblem } from "../adapters/fabrics/host/wireguard/preflight.ts";
import { LabError } from "./errors.ts";
import { inMachine } from "./machine.ts";
import { allPids, argumentsOf, isAlive, killProcess, pidNamespace } from "./processes.ts";

export interface AgentLocation {
  readonly machine: string;
  /** The host pid of the machine's init process. */
  readonly pid: number;
  readonly dataDirectory: string;
  readonly socketPath: string;
  readonly logPath: string;
  readonly hasLossyDisk: boolean;
  /** On a machine that booted empty, the agent's command line need not name the data directory. */
  readonly isEmpty: boolean;
}

const readyWaitMs = 20_000;
/** Timeout until every machine sees all others. More machines on one computer take longer. */
const joinTimeoutMs = (machines: number): number => 10_000 + 1_000 * machines;
const requestTimeoutMs = 1_000;
const exitWaitMs = 2_000;
const pollMs = 5;
const logTailChars = 1_500;

/** Starts the agent and resolves when its API responds. The agent outlives this process. */
export async function startAgent(place: AgentLocation, args: readonly string[]): Promise<void> {
  const log = openSync(place.logPath, "a", 0o600);
  const child = Bun.spawn(inMachine(place.pid, args), {
    cwd: "/",
    stdin: "ignore",
    stdout: log,
    stderr: log,
    env: {
      ...agentEnvironment,
      ...machineEnvironment(),
      ...(place.isEmpty ? {} : encryptionEnvironment()),
      ...(place.hasLossyDisk ? lossyDiskEnvironment() : {}),
    },
    detached: true,
  });
  closeSync(log);
  child.unref();
  const until = performance.now() + readyWaitMs;
  while ((await membersAlive(place.socketPath)) === 0) {
    const hasEnded = child.exitCode !== null || child.signalCode !== null;
    if (hasEnded || performance.now() > until) {
      const logTail = tailOf(place.logPath);
      const what = hasEnded ? "exited during startup" : `did not respond within ${readyWaitMs / 1000} s`;
      throw new LabError(`the agent of ${place.machine} ${what}:\n${logTail}`, {
        code: "agent-failed",
        machine: place.machine,
        logTail,
      });
    }
    await Bun.sleep(pollMs);
  }
}

/** Returns the environment without `MUSTER_` variables, which are meant for the host's own agent. */
function machineEnvironment(): Readonly<Record<string, string | undefined>> {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("MUSTER_")));
}

/** A lab's links never leave the computer, so they are not worth the cost of wireguard-go. */
function encryptionEnvironment(): Readonly<Record<string, string>> {
  return wireguardProblem() === undefined && hasKernelWireguard() ? {} : { MUSTER_ENCRYPTION: "off" };
}

/** Returns the variables that keep unflushed writes to replicated volumes in the page cache, where a power cut loses them. */
function lossyDiskEnvironment(): Readonly<Record<string, string | undefined>> {
  return { MUSTER_LAB_BUFFERED_COPIES: "1", MUSTER_LAB_DROP_FLUSHES: process.env["MUSTER_LAB_DROP_FLUSHES"] };
}

/** Returns whether an agent keeps running. An agent that has just responded to `down` gets time to exit. */
export async function keepsRunning(place: AgentLocation): Promise<boolean> {
  const [pids, until] = [agentPids(place), performance.now() + exitWaitMs];
  while (pids.some(isAlive) && performance.now() < until) await Bun.sleep(pollMs);
  return pids.some(isAlive);
}

/** Kills only the agent and waits for it to exit. Resolves with false if none was running. */
export async function killAgent(place: AgentLocation): Promise<boolean> {
  const pids = agentPids(place);
  for (const pid of pids) killProcess(pid);
  for (const pid of pids) while (isAlive(pid)) await Bun.sleep(1);
  return pids.length > 0;
}

/**
 * Finds agents by their command line instead of a pid file, because users may also start an agent manually.
 */
export function agentPids(place: AgentLocation): readonly number[] {
  const namespace = pidNamespace(place.pid);
  if (namespace === undefined) return [];
  return allPids().filter((pid) => {
    const args = argumentsOf(pid) ?? [];
    const isMuster =
      args.includes(place.dataDirectory) ||
      (place.isEmpty && args.some((word) => /(^|\/)(muster|main\.ts)$/.test(word)));
    return args.includes("up") && isMuster && pidNamespace(pid) === namespace;
  });
}

/**
 * Resolves when every machine sees all others. An agent's API already responds before the other machines
 * have learned about the agent through gossip.
 */
export async function untilAllJoined(agents: readonly AgentLocation[]): Promise<void> {
  const waitMs = joinTimeoutMs(agents.length);
  const until = performance.now() + waitMs;
  for (const { machine, socketPath } of agents) {
    while ((await listedAlive(socketPath)) < agents.length) {
      if (performance.now() > until)
        throw new LabError(
          `the agent of ${machine} does not see all lab machines as alive after ${waitMs / 1000} s`,
          {
            code: "timeout",
            what: "fleet",
            afterMs: waitMs,
          },
        );
      await Bun.sleep(5 * agents.length);
    }
  }
  // A machine behind NAT takes no replicas before its first WireGuard handshake. Without WireGuard the taint
  // stays, which is no error.
  for (const { socketPath } of agents)
    while (performance.now() < until && (await seesNoOverlayTaint(socketPath))) await Bun.sleep(100);
}

/** Counts the listed nodes, because with partial views the status has only the last census. */
async function listedAlive(socketPath: string): Promise<number> {
  const nodes = await new MusterClient(socketPath).nodes().catch(() => []);
  return nodes.filter(({ status }) => status === "alive").length;
}

async function seesNoOverlayTaint(socketPath: string): Promise<boolean> {
  const nodes = await new MusterClient(socketPath).nodes().catch(() => []);
  return nodes.some(({ taints = [] }) => taints.includes(noOverlayTaint));
}

/** Returns the number of live nodes that the agent sees, including itself, or 0 if it does not respond. */
async function membersAlive(socketPath: string): Promise<number> {
  if (!existsSync(socketPath)) return 0;
  try {
    const response = await fetch("http://agent/v1/status", {
      unix: socketPath,
      signal: AbortSignal.timeout(requestTimeoutMs),
    });
    const status: { members: { alive: number } } = JSON.parse(await response.text());
    return response.ok ? status.members.alive : 0;
  } catch {
    return 0;
  }
}

function tailOf(path: string): string {
  return existsSync(path) ? readFileSync(path, "utf8").slice(-logTailChars).trimEnd() : "";
}
