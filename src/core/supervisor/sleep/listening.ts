/**
 * The ports on which a starting replica must listen before its clients are let through. A process listens
 * some time after it starts, and the kernel refuses a client that arrives earlier.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import type { Instant } from "../../machine.ts";
import type { Instance, Sleep } from "../promises/instance.ts";
import type { PromiseEntry } from "../promises/records.ts";
import type { ListeningPort } from "./protocol.ts";

/** The start of Linux's default `ip_local_port_range`. */
export const ephemeralPortMin = 32_768;
const rememberedPortsMax = 64;
export const portWatchMs = 500;
/** The least time for which a wake waits for an undeclared port, unless another port has taken its place. */
const missingPortMs = 3_000;
/** A port that opens this soon after the clients pass, or after an `exec`, was probably opened on request. */
const requestMs = 2 * portWatchMs;
/** A port that this many wakes in a row have awaited in vain opens only on request. */
const missedWakesMax = 2;

function declaredPorts({ terms }: PromiseEntry): readonly ListeningPort[] {
  return portsOf(terms.template).map(({ container, protocol }) => ({ port: container, protocol }));
}

function isAmong(ports: readonly ListeningPort[]): (one: ListeningPort) => boolean {
  return ({ port, protocol, isLoopback }) =>
    ports.some(
      (other) => other.port === port && other.protocol === protocol && other.isLoopback === isLoopback,
    );
}

/**
 * Returns the listening ports that the next run is expected to open again. An undeclared port in the
 * ephemeral range may differ in each run, so it counts only if it is TCP and the replica has no other port.
 */
function serverPorts(entry: PromiseEntry, listening: readonly ListeningPort[]): readonly ListeningPort[] {
  const isDeclared = isAmong(declaredPorts(entry));
  const reachable = listening.filter(({ isLoopback }) => !isLoopback);
  const fixed = reachable.filter((one) => one.port < ephemeralPortMin || isDeclared(one));
  const ports = fixed.length > 0 ? fixed : reachable.filter(({ protocol }) => protocol === "tcp");
  const local = listening.filter(
    (one) => one.isLoopback && one.protocol === "tcp" && one.port < ephemeralPortMin,
  );
  return [...ports, ...local].slice(0, rememberedPortsMax);
}

/** Returns the ports that were open before the last sleep, or else the declared ports. */
export function expectedPorts(entry: PromiseEntry): readonly ListeningPort[] {
  return entry.portsBeforeSleep ?? declaredPorts(entry);
}

function rememberedPorts({
  portsBeforeSleep = [],
  loopbackPorts = [],
}: PromiseEntry): readonly ListeningPort[] {
  return [
    ...portsBeforeSleep,
    ...loopbackPorts.map((port) => ({ port, protocol: "tcp", isLoopback: true }) as const),
  ];
}

/** Returns true if an expected or declared port is open, or any port of a replica that declares none. */
function hasFirstPort(entry: PromiseEntry, listening: readonly ListeningPort[]): boolean {
  const declared = declaredPorts(entry);
  if ([...expectedPorts(entry), ...declared].some(isAmong(listening))) return true;
  return declared.length === 0 && serverPorts(entry, listening).some(({ isLoopback }) => !isLoopback);
}

/** Records a list of ports, and measures how long the program takes to open them. */
export function notePorts(
  { entry }: Instance,
  sleep: Sleep,
  ports: readonly ListeningPort[],
  now: Instant,
): void {
  const isNew = !serverPorts(entry, ports).every(isAmong(sleep.listening?.ports ?? []));
  const isAwake = sleep.stage === "awake";
  sleep.listening = { at: now, ports };
  if (!isAwake && hasFirstPort(entry, ports)) sleep.opening ??= { firstAt: now, lastAt: now, unprompted: [] };
  // The ports of a VM or of gVisor cannot be watched.
  if (isAwake && ports.length === 0) sleep.opening = undefined;
  if (sleep.opening === undefined) return;
  if (!isAwake) sleep.opening.unprompted = ports;
  const isPrompted = isAwake && (now - (sleep.since ?? now) < requestMs || sleep.uses.session !== undefined);
  if (isNew && !isPrompted) sleep.opening.lastAt = now;
}

/** Stores the ports for which the next wake waits. */
export function rememberPorts(
  instance: Instance,
  { opening, uses }: Sleep,
  listening: readonly ListeningPort[],
): void {
  const { lastPortMs: before, missedWakes = 0, ...entry } = instance.entry;
  const wasAwaited = isAmong(rememberedPorts(entry));
  const isUnprompted = opening === undefined ? wasAwaited : isAmong(opening.unprompted);
  const open = serverPorts(entry, listening);
  const isMissed =
    entry.cohort.sleep?.mode === "stop" &&
    uses.session === undefined &&
    open.some((one) => wasAwaited(one) && !isUnprompted(one));
  const missed = isMissed || missedWakes >= missedWakesMax ? missedWakes + 1 : 0;
  const ports = missed >= missedWakesMax ? open.filter(isUnprompted) : open;
  // Ports that have come back by themselves are neither random nor temporary.
  const areStable = ports.every(wasAwaited) && ports.every(isUnprompted);
  // The program may only have been slow, so the next wake waits longer.
  const leastMs = isMissed ? (before ?? 0) + requestMs : 0;
  const lastPortMs =
    opening === undefined ? before : Math.max(leastMs, Math.round(opening.lastAt - opening.firstAt));
  instance.entry = {
    ...entry,
    missedWakes: Math.min(missed, missedWakesMax),
    portsBeforeSleep: ports.filter(({ isLoopback }) => !isLoopback),
    loopbackPorts: ports.flatMap(({ isLoopback, port }) => (isLoopback ? port : [])),
    ...(!areStable && lastPortMs !== undefined && { lastPortMs }),
  };
}

/**
 * Returns true if the replica can take its clients. At the first start, and once the clients' wait is over,
 * one port is enough. After a sleep, all earlier ports must be open. An undeclared port may never come back,
 * so it is awaited only somewhat longer than the last run took to open its ports.
 */
export function isListening(entry: PromiseEntry, { listening, opening }: Sleep, isOverdue: boolean): boolean {
  const { at = 0, ports = [] } = listening ?? {};
  if (isOverdue) return hasFirstPort(entry, ports) || expectedPorts(entry).length === 0;
  if (ports.some(({ isStarting }) => isStarting)) return false;
  if (entry.portsBeforeSleep === undefined) return hasFirstPort(entry, ports);
  const remembered = rememberedPorts(entry);
  const missing = remembered.filter((one) => !isAmong(ports)(one));
  if (missing.length === 0 || entry.portsBeforeSleep.length === 0) return true;
  if (opening === undefined || missing.some(isAmong(declaredPorts(entry)))) return false;
  const isReplaced = serverPorts(entry, ports).length >= remembered.length;
  return at >= opening.firstAt + 1.5 * (entry.lastPortMs ?? Infinity) + (isReplaced ? 0 : missingPortMs);
}

/** Returns the reason for a timeout that no container's message explains. */
export function timeoutReason(entry: PromiseEntry): Cause {
  if (entry.phase !== "running") return causeText("containers-not-started");
  if (entry.containers.some(({ isDone, ready }) => !isDone && !ready)) return causeText("probes-not-passed");
  const ports = expectedPorts(entry).map(({ port, protocol }) => (protocol === "tcp" ? port : `${port}/udp`));
  return causeText("not-listening", { ports: ports.slice(0, 3).join(" or ") });
}
