/**
 * The route streams of the watch API, which programs such as the ingress read (each open stream is a
 * `Reader`). A stream consists of numbered JSON lines. When a deployment's endpoints change, the node sends
 * the new route, and acknowledges the change to the deployment's leader only after the programs have
 * acknowledged that line.
 */
import type { RoutesQuery } from "../../api/watch.ts";
import { RouteFeed, type VersionedRoute } from "../../core/watch/route-feed.ts";
import type { Version } from "../../core/endpoints/protocol.ts";
import { deploymentOf, type DeploymentId, type DeploymentName, type NodeId } from "../../model/ids.ts";
import { ingressName } from "../../model/ingress/status.ts";
import type { AddressedTrafficReport } from "../../model/ingress/traffic.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";
import { usesCertificate } from "../../model/ingress/claims.ts";
import type { DocumentKey } from "../../model/storage/document.ts";
import { replicaAddress } from "../../model/network/address.ts";
import type { DeploymentEndpoints, ReplicaEndpoint } from "../../model/network/endpoints.ts";
import { withoutLossy } from "../../model/network/lossy-replicas.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { ackTimeoutMs, targetPortsOf, type RouteReplica } from "../../model/watch/route.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { watchBeatMs, type WatchLine } from "../../model/watch/stream.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { idOfName } from "../../wire/encoding/digest.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import { ClientWaits } from "../endpoints/client-waits.ts";
import type { Followed, EndpointsDriver } from "../endpoints/endpoints-driver.ts";
import { indexPollMs, programIndexOf } from "../endpoints/index-writer.ts";
import { missingDirectoryNodes } from "../requests/deployments/look-up.ts";
import { Notifier } from "./notifier.ts";
import { digestOf } from "./cohort-status.ts";
import { unannouncedDeployments, type LeaderlessPorts } from "./leaderless.ts";
import { isUp } from "../../model/fleet/member.ts";
import type { Witnessed } from "../fleet/directory/read-result.ts";

/** Time after startup within which a node can expect endpoint updates from all live leaders. */
const startupGraceMs = 3_000;
/**
 * How long the `synced` line, which ends the initial list of routes, waits for the endpoints of leaderless
 * deployments.
 */
const discoveryTimeoutMs = 5_000;
/**
 * Each stream numbers its JSON lines within its own range of this size, so the number in an ack identifies
 * the stream.
 */
const numbersPerStream = 2 ** 32;
const streamsMax = 2 ** 20;
const confirmPollMs = 10;
const trafficTimeoutMs = 1_000;

export interface RoutesPorts extends LeaderlessPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly discovery: Discovery;
  readonly membership: Pick<Membership, "isSettled" | "packetLoss">;
  readonly isCutOff: (node: NodeId) => boolean;
  readonly endpointsDriver: Pick<
    EndpointsDriver,
    "all" | "current" | "follow" | "unfollow" | "listenLast" | "doubtAbsenceOf" | "isConnecting"
  >;
  readonly fleetPrefix: string;
  readonly peers: Pick<Peers, "handle" | "call">;
  readonly runsIngress: () => boolean;
}

interface Reader {
  readonly program: DeploymentName;
  readonly feed: RouteFeed;
  readonly notifier: Notifier;
  readonly clientWaits: ClientWaits;
  /** Names of the deployments whose routes the client has. */
  readonly names: Map<DeploymentId, DeploymentName>;
  /**
   * Deployments that the client knew when it connected (`have`), and leaderless deployments. The node follows
   * each of these deployments until it has received current endpoints for it. With a partial view, the node
   * follows a deployment for as long as it has a route.
   */
  readonly subscribed: Set<DeploymentId>;
  /** Leaderless deployments whose routes have not been sent to the client yet. */
  readonly awaited: Set<DeploymentId>;
  readonly waits: Set<{ readonly n: number; readonly end: () => void }>;
  readonly leave: () => void;
}

export class Routes {
  readonly #ports: RoutesPorts;
  readonly #readers = new Map<number, Reader>();
  readonly #graceEndsAt: number;
  #lastStream: number;
  #closeReason: Problem | undefined;

  constructor(ports: RoutesPorts) {
    this.#ports = ports;
    this.#graceEndsAt = ports.clock.now() + startupGraceMs;
    // Derive the first stream number from the clock, so that an ack meant for an earlier agent run is
    // unlikely to match a stream of this run.
    this.#lastStream = Math.floor(ports.clock.wallMs()) % streamsMax;
    ports.endpointsDriver.listenLast((followed) => this.#changed(followed));
    ports.endpointsDriver.doubtAbsenceOf((deployment, read) => this.#isAbsenceUncertain(deployment, read));
    ports.discovery.serve(methods.confirmRoute, ({ isConfirmed }) => !isConfirmed);
    ports.peers.handle(methods.confirmRoute, async (_, write) => ({
      isConfirmed: await this.#confirm(write),
    }));
  }

  get size(): number {
    return this.#readers.size;
  }

  open({ program, have, signal }: RoutesQuery): AsyncIterable<readonly WatchLine[]> {
    const { clock, endpointsDriver } = this.#ports;
    do this.#lastStream = (this.#lastStream + 1) % streamsMax;
    while (this.#readers.has(this.#lastStream));
    const stream = this.#lastStream;
    const left = new AbortController();
    const names = new Map(Object.keys(have).map((name) => [idOfName(name), name]));
    const leave = (): void => {
      if (left.signal.aborted) return;
      left.abort();
      signal.removeEventListener("abort", leave);
      this.#readers.delete(stream);
      reader.clientWaits.close();
      for (const deployment of reader.subscribed) endpointsDriver.unfollow(deployment);
      for (const { end } of reader.waits) end();
    };
    const reader: Reader = {
      program,
      names,
      leave,
      subscribed: new Set(names.keys()),
      awaited: new Set(),
      waits: new Set(),
      feed: new RouteFeed(have, stream * numbersPerStream + 1),
      notifier: new Notifier(left.signal),
      clientWaits: new ClientWaits({ clock, expired: () => this.#updateAllRoutes([reader]) }),
    };
    this.#readers.set(stream, reader);
    for (const deployment of reader.subscribed) endpointsDriver.follow(deployment);
    this.#updateAllRoutes([reader]);
    signal.addEventListener("abort", leave);
    if (signal.aborted) leave();
    return this.#lines(reader, left.signal);
  }

  /**
   * Acknowledges line `n`. Returns false if no open stream of the program has sent that line. An undefined
   * `program` matches any program.
   */
  ack(n: number, program: DeploymentName | undefined): boolean {
    const reader = this.#readers.get(Math.floor(n / numbersPerStream));
    if (reader === undefined || (program ?? reader.program) !== reader.program) return false;
    if (!reader.feed.ack(n)) return false;
    for (const wait of reader.waits) if (wait.n <= n) wait.end();
    return true;
  }

  /** Sends a report to the leader from which the route comes, so that even a partial view needs no lookup. */
  reportTraffic({ deployment, ...report }: AddressedTrafficReport): void {
    const { endpointsDriver, discovery, peers } = this.#ports;
    const { leader, endpoints } = endpointsDriver.current(idOfName(deployment)) ?? {};
    if (leader && endpoints && (discovery.known(leader)?.meta.protocolVersions[1] ?? 0) >= 7)
      peers
        .call(leader, methods.traffic, { group: endpoints.group, report }, trafficTimeoutMs)
        .catch(() => {});
  }

  isCertificate({ namespace, name }: DocumentKey): boolean {
    return [...this.#ports.endpointsDriver.all()].some(
      ({ endpoints }) => endpoints?.namespace === namespace && usesCertificate(endpoints, name),
    );
  }

  operatorRoutes(): readonly DeploymentEndpoints[] {
    return this.#ports.endpointsDriver
      .all()
      .flatMap(({ endpoints }) => (endpoints?.hasHostAccess && endpoints.programs ? endpoints : []));
  }

  /** Recomputes the routes, so that replicas of a dead node are removed before their cohorts report it. */
  fleetChanged(): void {
    if (this.#readers.size > 0) this.#updateAllRoutes([...this.#readers.values()]);
  }

  /** A broken link affects a route only by deciding whether a lossy replica has an alternative. */
  cutOffChanged(): void {
    if (this.#ports.membership.packetLoss.verdict.avoided.size > 0) this.fleetChanged();
  }

  close(closeReason: Problem): void {
    this.#closeReason = closeReason;
    for (const { leave } of this.#readers.values()) leave();
  }

  /**
   * Resolves to true once this node's ingress has acked the route of the log entry `index`, or a later route. The
   * route is sent again, because a resumed stream says which routes the client has received, not which it has applied.
   */
  async #confirm({ group, index }: Version): Promise<boolean> {
    const { clock, endpointsDriver, runsIngress } = this.#ports;
    const asked = new Set<Reader>();
    for (const endAt = clock.now() + ackTimeoutMs; clock.now() < endAt; await pause(clock, confirmPollMs)) {
      const followed = endpointsDriver.current(deploymentOf(group));
      const readers = [...this.#readers.values()].filter(({ program }) => program === ingressName);
      const hasIngress = readers.length > 0 || runsIngress();
      if (followed?.endpoints === undefined && !hasIngress) return true;
      // An ingress that starts later would get an outdated listing.
      if (followed?.endpoints?.group !== group || followed.endpoints.index < index) continue;
      const name = deploymentName(followed.endpoints);
      for (const reader of readers.filter((one) => !asked.has(one))) {
        reader.feed.resend(name);
        if (this.#updateRoute(reader, followed, this.#machines()) !== undefined) asked.add(reader);
      }
      const isAcked = (reader: Reader): boolean => asked.has(reader) && reader.feed.isAcked(name);
      if (readers.length > 0 ? readers.every(isAcked) : !hasIngress) return true;
    }
    return false;
  }

  /**
   * Returns true if a client has the deployment's route, and too many of the deployment's witnesses are down
   * to conclude that the deployment was deleted.
   */
  #isAbsenceUncertain(deployment: DeploymentId, read: Witnessed): boolean {
    const { discovery } = this.#ports;
    if (![...this.#readers.values()].some(({ subscribed }) => subscribed.has(deployment))) return false;
    const alive = discovery.sample().flatMap(({ id, status }) => (status === "alive" ? [id] : []));
    const evidence = discovery.isPartial ? read : { respondents: alive };
    return missingDirectoryNodes(discovery, deployment, evidence).length > 0;
  }

  #updateAllRoutes(readers: readonly Reader[]): void {
    const machines = this.#machines();
    for (const followed of this.#ports.endpointsDriver.all())
      for (const reader of readers) this.#updateRoute(reader, followed, machines);
  }

  #changed(followed: Followed): Promise<void> | undefined {
    if (this.#readers.size === 0) return undefined;
    const machines = this.#machines();
    const waits = [...this.#readers.values()].flatMap((reader) => {
      const name = this.#updateRoute(reader, followed, machines);
      const n = name === undefined ? undefined : reader.feed.pendingAck(name);
      return n === undefined ? [] : [this.#waitForAck(reader, n)];
    });
    return waits.length === 0 ? undefined : Promise.all(waits).then(() => {});
  }

  /**
   * Updates one client's route for a deployment. Returns the route's name, or undefined if there is nothing
   * to update.
   */
  #updateRoute(reader: Reader, followed: Followed, machines: Machines): DeploymentName | undefined {
    const { deployment, endpoints, isFresh } = followed;
    const { discovery, endpointsDriver } = this.#ports;
    if (endpointsDriver.isConnecting(deployment)) return undefined;
    const isKept = discovery.isPartial && endpoints?.programs?.[reader.program] !== undefined;
    if (isFresh && !isKept && reader.subscribed.delete(deployment)) endpointsDriver.unfollow(deployment);
    // The deployment's state is unknown, so the client keeps its current route.
    if (endpoints === undefined && !isFresh) return undefined;
    reader.awaited.delete(deployment);
    const name = endpoints === undefined ? reader.names.get(deployment) : deploymentName(endpoints);
    if (name === undefined) return undefined;
    const route = endpoints && this.#routeOf(endpoints, reader, machines);
    if (route === undefined) {
      reader.names.delete(deployment);
      reader.clientWaits.remove(deployment);
    } else reader.names.set(deployment, name);
    reader.feed.set(name, route);
    reader.notifier.notify();
    return name;
  }

  #routeOf(
    endpoints: DeploymentEndpoints,
    { program, clientWaits }: Reader,
    machines: Machines,
  ): VersionedRoute | undefined {
    const { deployment, programs, ports, hasApi, hasHostAccess, waitMs, replicas, draining = [] } = endpoints;
    const settings = programs?.[program];
    if (settings === undefined) return undefined;
    const shown = ({ replica, node, network, instance = "" }: ReplicaEndpoint): readonly RouteReplica[] => {
      const machine = machines.get(node);
      if (network === undefined || machine?.isUp === false) return [];
      const ipv6 = replicaAddress(this.#ports.fleetPrefix, deployment, replica);
      return [{ replica, instance, node: machine?.name ?? node, ...network, ipv6 }];
    };
    const avoided = this.#avoided(replicas.filter((one) => shown(one).length > 0));
    const ready = replicas.filter((one) => !avoided.includes(one)).flatMap(shown);
    const clientsWait = clientWaits.update(endpoints, ready.length);
    const { allow = [], allowPorts, private: isPrivate } = endpoints;
    const callers = allow.filter((caller) => caller !== program);
    const is = {
      settings,
      ports,
      ...(hasApi && { hasApi }),
      ...(hasHostAccess && { hasHostAccess }),
      ...omitUndefined({
        allow: callers.length === 0 ? undefined : callers,
        allowPorts,
        private: isPrivate,
        targetPorts: targetPortsOf(endpoints),
        waitMs,
      }),
      ...(clientsWait && { clientsWait }),
      replicas: ready,
      draining: [...draining, ...avoided].flatMap(shown),
    };
    return { version: digestOf(is), is };
  }

  /** Returns the replicas that drain because of packet loss. A replica behind a broken link is no alternative. */
  #avoided(replicas: readonly ReplicaEndpoint[]): readonly ReplicaEndpoint[] {
    const { membership, isCutOff } = this.#ports;
    const all = replicas.map((endpoint) => ({
      endpoint,
      isLossy: membership.packetLoss.verdict.avoided.has(endpoint.node),
    }));
    const usable = all.filter(({ endpoint, isLossy }) => isLossy || !isCutOff(endpoint.node));
    const kept = withoutLossy(usable);
    return usable.filter((one) => !kept.includes(one)).map(({ endpoint }) => endpoint);
  }

  #machines(): Machines {
    const members = this.#ports.discovery.sample();
    return new Map(members.map((member) => [member.id, { name: member.name, isUp: isUp(member) }]));
  }

  async #waitForAck({ program, feed, waits }: Reader, n: number): Promise<void> {
    const { clock, logger } = this.#ports;
    await new Promise<void>((resolve) => {
      const cancel = clock.at(clock.now() + ackTimeoutMs, () => {
        logger.warn("route ack timed out; not waiting for this program until its next ack", { program });
        feed.missed(n);
        for (const { end } of waits) end();
      });
      const end = (): void => {
        cancel();
        waits.delete(wait);
        resolve();
      };
      const wait = { n, end };
      waits.add(wait);
    });
  }

  /**
   * Subscribes to the deployments that no leader has announced. Returns a function that returns true once
   * their routes are queued for the client, or after `discoveryTimeoutMs`.
   */
  #discoverLeaderless(reader: Reader, left: AbortSignal): () => boolean {
    const { clock, endpointsDriver, discovery, directory } = this.#ports;
    const endAt = clock.now() + discoveryTimeoutMs;
    let isOver = false;
    // Recompute the routes, because a node that is only known from the member cache, and has not been reached
    // since this agent started, counts as dead by now.
    this.#updateAllRoutes([reader]);
    const follow = async (names: AsyncIterable<DeploymentName> | Iterable<DeploymentName>): Promise<void> => {
      for await (const name of names) {
        if (left.aborted) return;
        const deployment = idOfName(name);
        if (reader.subscribed.has(deployment)) continue;
        reader.names.set(deployment, name);
        reader.subscribed.add(deployment);
        reader.awaited.add(deployment);
        endpointsDriver.follow(deployment);
        const followed = endpointsDriver.current(deployment);
        if (followed !== undefined) this.#updateRoute(reader, followed, this.#machines());
      }
      isOver = true;
      reader.notifier.notify();
    };
    const pollIndex = async (): Promise<void> => {
      for (; !left.aborted; await pause(clock, indexPollMs, left)) {
        const read = await directory.get(programIndexOf(reader.program)).catch(() => undefined);
        if (read !== undefined) await follow(read.entries.flatMap(({ names = [] }) => names));
      }
    };
    void (discovery.isPartial ? pollIndex() : follow(unannouncedDeployments(this.#ports, reader.program)));
    return () => clock.now() >= endAt || (isOver && reader.awaited.size === 0);
  }

  async *#lines(reader: Reader, left: AbortSignal): AsyncGenerator<readonly WatchLine[]> {
    const { clock, endpointsDriver, membership } = this.#ports;
    let beatAt = clock.now();
    let unsureText: string | undefined;
    let isDiscoveryDone: (() => boolean) | undefined;
    try {
      while (!left.aborted) {
        if (membership.isSettled && clock.now() >= this.#graceEndsAt)
          isDiscoveryDone ??= this.#discoverLeaderless(reader, left);
        const lines: WatchLine[] = [...reader.feed.take()];
        const isBeatDue = clock.now() >= beatAt;
        if (isBeatDue || unsureText === undefined) {
          const doubted = [...reader.names].filter(([id]) => endpointsDriver.current(id)?.isFresh !== true);
          const unsure = doubted.map(([, name]) => name).toSorted();
          if (unsureText === undefined ? isDiscoveryDone?.() === true : unsure.join() !== unsureText) {
            unsureText = unsure.join();
            lines.push({ synced: true, unsure });
          }
        }
        if (isBeatDue) {
          beatAt = clock.now() + watchBeatMs;
          lines.push({ beat: clock.wallMs() });
        }
        if (lines.length > 0) yield lines;
        else {
          const cancel = clock.at(beatAt, () => reader.notifier.notify());
          await reader.notifier.wait();
          cancel();
        }
      }
      if (this.#closeReason !== undefined) throw new ProblemError(this.#closeReason);
    } finally {
      reader.leave();
    }
  }
}

type Machines = ReadonlyMap<string, { readonly name: string; readonly isUp: boolean }>;
