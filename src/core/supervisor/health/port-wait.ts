/**
 * The default readiness check for a replica that has no probes, and is warm or replaces another. A process starts
 * some time before it listens, so the replica is ready only once a declared port accepts connections. The
 * process may never open the port, so after a timeout the replica counts as ready anyway, with a status
 * message that names the closed port. The ports that the last working version has opened have no timeout.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { isCause } from "../../../model/causes/parse.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { Instant } from "../../machine.ts";
import { openPortsMax } from "../../../model/cohort/promise.ts";
import { expectedPorts } from "../../../model/deployment/closed-ports.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import {
  updateContainerEntry,
  updateEntry,
  entryOf,
  setPartMessage,
  type Instance,
} from "../promises/instance.ts";
import type { Part, ProbeRun } from "../containers/part.ts";
import { isWarm, warmWaitMs } from "../containers/warm-start.ts";
import type { ListeningPort } from "../sleep/protocol.ts";

/**
 * The port is probed often during the wait. After the timeout, probes continue at a low rate, only to clear
 * the status message if the port opens.
 */
const awaitedPeriodMs = 200;
const afterTimeoutPeriodMs = 10_000;
const timeoutMs = 1_000;
const listedPortsMax = 3;

function waitMsOf({ entry: { terms } }: Instance): number | undefined {
  return terms.template.warm === true ? warmWaitMs : terms.portWaitMs;
}

function addOpenPorts(instance: Instance, ports: readonly number[]): void {
  const { openPorts: known = [], terms } = instance.entry;
  // The limit must not drop a required port, or the wait would never end.
  const required = [...known, ...ports].filter((port) => terms.requiredPorts?.includes(port) === true);
  const openPorts = [...new Set([...required, ...known, ...ports])].slice(0, openPortsMax);
  if (openPorts.some((port) => !known.includes(port))) updateEntry(instance, { openPorts });
}

/** Records the result of a poll. A replica's ports count as open only once the replica is ready. */
export function socketsSeen(instance: Instance, sockets: readonly ListeningPort[]): void {
  instance.sockets = sockets;
  const open = sockets.flatMap(({ port, isLoopback }) => (isLoopback ? [] : port));
  if (instance.entry.ready) addOpenPorts(instance, open);
  for (const part of instance.parts) {
    if (part.state.kind !== "running" || part.ending !== undefined) continue;
    const purposes = part.probes.map(({ purpose }) => purpose);
    const { ready, message } = entryOf(instance, part);
    const ports = sockets.length > 0 ? expectedPorts(part.template.ports) : [];
    const isProbed = purposes.includes("readiness") || part.template.probes.startup !== undefined;
    if (purposes.includes("port")) updateStatus(instance, part, awaitedPorts(instance, part));
    // A ready container without a probe keeps its traffic, but reports that it listens elsewhere.
    else if (ready && !isProbed && ports.length > 0 && !ports.some((port) => open.includes(port)))
      setPartMessage(instance, part, causeText("not-listening", { ports: formatClosed(instance, ports) }));
    else if (ready && isCause(message, "not-listening")) setPartMessage(instance, part, undefined);
  }
}

/** Returns the container's required ports that have never been open. An undeclared port is the first container's. */
function missingPorts({ entry: { terms, openPorts = [] } }: Instance, part: Part): readonly number[] {
  const { template, requiredPorts = [], needsOnePort } = terms;
  if (needsOnePort === true && requiredPorts.some((port) => openPorts.includes(port))) return [];
  const isFirst = part.index === template.initContainers.length;
  const isOwn = (port: number): boolean =>
    part.template.ports.some(({ container }) => container === port) ||
    (isFirst && portsOf(template).every(({ container }) => container !== port));
  return requiredPorts.filter((port) => isOwn(port) && !openPorts.includes(port));
}

/** Returns the missing ports, or else the TCP ports of which one must open. Empty if the container need not wait. */
function awaitedPorts(instance: Instance, part: Part): readonly number[] {
  if (instance.entry.terms.template.networkMode === "none") return [];
  const missing = missingPorts(instance, part);
  if (missing.length > 0 || waitMsOf(instance) === undefined) return missing;
  const tcp = part.template.ports.filter(({ protocol }) => protocol === "tcp");
  return [...new Set(tcp.map(({ container }) => container))];
}

/** Returns the next probe. Each failure moves on to the next port. */
function probeAfter(failures: number, ports: readonly number[], periodMs: number): Probe {
  const action = { kind: "tcp", port: ports[failures % ports.length] ?? 0 } as const;
  return { action, initialDelayMs: 0, periodMs, timeoutMs, successThreshold: 1, failureThreshold: 1 };
}

function formatPorts(ports: readonly number[]): string {
  return `${ports.slice(0, listedPortsMax).join(" or ")}${ports.length > listedPortsMax ? " or another" : ""}`;
}

/** Formats closed ports, and adds where the program listens instead. */
function formatClosed({ sockets = [] }: Instance, ports: readonly number[]): string {
  if (sockets.length === 0 || sockets.some(({ port, isLoopback }) => !isLoopback && ports.includes(port)))
    return formatPorts(ports);
  const names = new Set(
    sockets.map(({ port, isLoopback }) => `${isLoopback ? "localhost:" : "port "}${port}`),
  );
  return `${formatPorts(ports)}, only on ${[...names].slice(0, listedPortsMax).join(" and ")}`;
}

/**
 * Starts the wait for a running container without a startup or readiness probe. Returns false if there is no
 * port to wait for.
 */
export function beginPortWait(instance: Instance, part: Part, now: Instant): boolean {
  const ports = awaitedPorts(instance, part);
  // A replica that may sleep has its own wait for ports (sleep/listening.ts), but that wait takes no snapshot.
  if (ports.length === 0 || (instance.sleep !== undefined && !isWarm(instance, part))) return false;
  const probe = probeAfter(0, ports, awaitedPeriodMs);
  part.probes.push({ purpose: "port", probe, nextAt: now, isInFlight: false, successes: 0, failures: 0 });
  updateStatus(instance, part, ports);
  return true;
}

export function portProbed(instance: Instance, part: Part, run: ProbeRun, now: Instant): void {
  const { action } = run.probe;
  if (run.successes > 0 && action.kind === "tcp") addOpenPorts(instance, [action.port]);
  const missing = missingPorts(instance, part);
  if (missing.length > 0) {
    run.probe = probeAfter(run.failures, missing, awaitedPeriodMs);
    if (run.successes > 0) updateStatus(instance, part, missing);
    return;
  }
  if (run.successes > 0) {
    part.probes = part.probes.filter((other) => other !== run);
    updateContainerEntry(instance, part, { ready: true, isPortSilent: false });
    setPartMessage(instance, part, undefined);
    return;
  }
  const portWaitMs = waitMsOf(instance) ?? 0;
  const ports = awaitedPorts(instance, part);
  const hasTimedOut = part.state.kind === "running" && now - part.state.since >= portWaitMs;
  if (hasTimedOut && entryOf(instance, part).isPortSilent !== true) {
    updateContainerEntry(instance, part, { isPortSilent: true });
    updateStatus(instance, part, ports);
  }
  run.probe = probeAfter(run.failures, ports, hasTimedOut ? afterTimeoutPeriodMs : awaitedPeriodMs);
}

function updateStatus(instance: Instance, part: Part, ports: readonly number[]): void {
  const portWaitMs = waitMsOf(instance) ?? 0;
  const ready = entryOf(instance, part).isPortSilent === true;
  const message = ready
    ? causeText("ready-without-port", { ports: `port ${formatClosed(instance, ports)}` })
    : missingPorts(instance, part).length > 0
      ? causeText("not-listening", { ports: formatClosed(instance, ports) })
      : causeText("awaiting-port", { seconds: portWaitMs / 1_000, ports: `port ${formatPorts(ports)}` });
  updateContainerEntry(instance, part, { ready });
  if (ready || instance.sleep?.stage !== "waking") setPartMessage(instance, part, message);
}
