/**
 * The ports on which a starting replica must listen before its clients are let through. A process listens
 * some time after it starts, and the kernel refuses a client that arrives earlier.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import type { PromiseEntry } from "../protocol.ts";
import type { ListeningPort } from "./protocol.ts";

/** The start of Linux's default `ip_local_port_range`. */
const ephemeralPortMin = 32_768;
const rememberedPortsMax = 64;

function declaredPorts({ terms }: PromiseEntry): readonly ListeningPort[] {
  return portsOf(terms.template).map(({ container, protocol }) => ({ port: container, protocol }));
}

function isAmong(ports: readonly ListeningPort[]): (one: ListeningPort) => boolean {
  return ({ port, protocol }) => ports.some((other) => other.port === port && other.protocol === protocol);
}

/**
 * Returns the listening ports that the next run is expected to open again. An undeclared port in the
 * ephemeral range may differ in each run, so it counts only if it is TCP and the replica has no other port.
 */
export function serverPorts(
  entry: PromiseEntry,
  listening: readonly ListeningPort[],
): readonly ListeningPort[] {
  const isDeclared = isAmong(declaredPorts(entry));
  const fixed = listening.filter((one) => one.port < ephemeralPortMin || isDeclared(one));
  const ports = fixed.length > 0 ? fixed : listening.filter(({ protocol }) => protocol === "tcp");
  return ports.slice(0, rememberedPortsMax);
}

/** Returns the ports that were open before the last sleep, or else the declared ports. */
export function expectedPorts(entry: PromiseEntry): readonly ListeningPort[] {
  return entry.portsBeforeSleep ?? declaredPorts(entry);
}

/**
 * Returns true if the replica can take its clients. After a sleep, all earlier ports must be open. At the
 * first start, and once the clients' wait is over, one expected port is enough. A program may also choose
 * other ports in each run, so the ports that would suffice at a first start always suffice after the wait.
 */
export function isListening(
  entry: PromiseEntry,
  listening: readonly ListeningPort[],
  isOverdue: boolean,
): boolean {
  const expected = expectedPorts(entry);
  if (entry.portsBeforeSleep !== undefined && !isOverdue) return expected.every(isAmong(listening));
  const declared = declaredPorts(entry);
  if ([...expected, ...declared].some(isAmong(listening))) return true;
  if (isOverdue && expected.length === 0) return true;
  return declared.length === 0 && serverPorts(entry, listening).length > 0;
}

/** Returns the reason for a timeout that no container's message explains. */
export function timeoutReason(entry: PromiseEntry): Cause {
  if (entry.phase !== "running") return causeText("containers-not-started");
  if (entry.containers.some(({ isDone, ready }) => !isDone && !ready)) return causeText("probes-not-passed");
  const ports = expectedPorts(entry).map(({ port, protocol }) => (protocol === "tcp" ? port : `${port}/udp`));
  return causeText("not-listening", { ports: ports.slice(0, 3).join(" or ") });
}
