/**
 * The watch module: serves this node's watch clients, and publishes status updates to other nodes that have
 * such clients.
 */
import type { DocumentKey } from "../../model/storage/document.ts";
import type { RoutesQuery, WatchApi, WatchQuery } from "../../api/watch.ts";
import { Routes, type RoutesPorts } from "./routes.ts";
import type { ReaderId } from "../../core/watch/protocol.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { usualWatchKinds, type WatchLine } from "../../model/watch/stream.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import { WatchDriver, type WatchDriverPorts } from "./watch-driver.ts";
import { StatusPublisher, type StatusPublisherPorts } from "./status-publisher.ts";
import { ValueLines, type ValueLinesPorts } from "./value-lines.ts";
import type { AddressedTrafficReport } from "../../model/ingress/traffic.ts";
import { DocumentNames } from "./document-names.ts";
import { anySelects, exactNamespaces } from "../../model/permissions/namespace-pattern.ts";

export const readersMax = 100;

export type WatchServicePorts = StatusPublisherPorts &
  RoutesPorts &
  ValueLinesPorts &
  Omit<WatchDriverPorts, "publisher">;

const stopping: Problem = {
  code: "stopping",
  message: "the agent of this node is stopping",
  next: "continue on another node, or on this one after it restarts",
};

export class WatchService implements WatchApi {
  readonly #ports: WatchServicePorts;
  readonly #publisher: StatusPublisher;
  readonly #routes: Routes;
  readonly #values: ValueLines;
  /** The drivers that have clients: one with a full view, and otherwise one for each set of namespaces. */
  readonly #drivers = new Map<string | undefined, WatchDriver>();
  #isClosed = false;

  constructor(ports: WatchServicePorts) {
    this.#ports = ports;
    this.#routes = new Routes(ports);
    this.#publisher = new StatusPublisher(ports);
    this.#values = new ValueLines(ports);
  }

  open(query: WatchQuery): Outcome<AsyncIterable<readonly WatchLine[]>, Problem> {
    const { kinds = usualWatchKinds, namespace, within, have = {}, tail, signal } = query;
    if (this.#isClosed) return refused(stopping);
    if (this.#drivers.values().reduce((sum, { size }) => sum + size, 0) >= readersMax)
      return refused({
        code: "too-many-requests",
        message: `this node already serves ${readersMax} watch streams, which is the limit`,
        next: "watch on another node, or close a watch stream on this node",
      });
    const namespaces =
      namespace === undefined ? within : [namespace].filter((one) => anySelects(within, one));
    const scope = this.#ports.discovery.isPartial ? exactNamespaces(namespaces) : undefined;
    const key = scope?.join();
    const shared = this.#drivers.get(key);
    const driver =
      shared !== undefined && shared.size > 0
        ? shared
        : new WatchDriver({ ...this.#ports, publisher: this.#publisher }, scope);
    this.#drivers.set(key, driver);
    const documents = kinds.includes("document") ? new DocumentNames(have.document) : undefined;
    const reader = driver.join({
      kinds,
      namespaces,
      have: documents === undefined ? have : { ...have, document: documents.have },
      tail,
    });
    const leave = (): void => {
      signal.removeEventListener("abort", leave);
      driver.leave(reader);
      if (driver.size === 0 && this.#drivers.get(key) === driver) this.#drivers.delete(key);
    };
    signal.addEventListener("abort", leave);
    if (signal.aborted) leave();
    const lines = this.#lines(driver, reader, leave, documents);
    if (!kinds.includes("value")) return ok(lines);
    return ok(this.#values.mergeInto(lines, { namespaces, have: have.value ?? {}, signal }));
  }

  /**
   * Opens a route stream. Route streams have a limit separate from that of watch streams, so that dashboards
   * cannot lock out an ingress.
   */
  routes(query: RoutesQuery): Outcome<AsyncIterable<readonly WatchLine[]>, Problem> {
    if (this.#isClosed) return refused(stopping);
    if (this.#routes.size < readersMax) return ok(this.#routes.open(query));
    return refused({
      code: "too-many-requests",
      message: `this node already serves ${readersMax} route streams, which is the limit`,
      next: "close a route stream on this node, then retry",
    });
  }

  reportTraffic(report: AddressedTrafficReport): void {
    this.#routes.reportTraffic(report);
  }

  isCertificate(document: DocumentKey): boolean {
    return this.#routes.isCertificate(document);
  }

  operatorRoutes(): ReturnType<WatchApi["operatorRoutes"]> {
    return this.#routes.operatorRoutes();
  }

  ack(n: number, program: string | undefined): boolean {
    return this.#routes.ack(n, program);
  }

  /** Called when the cohort's state or this node's role in it may have changed. */
  stepped(member: CohortMember): void {
    this.#publisher.stepped(member);
  }

  /** `isLoadOnly` is true if only the free capacity of a machine has changed. */
  fleetChanged(isLoadOnly: boolean): void {
    if (!isLoadOnly) this.#publisher.fleetChanged();
    if (!isLoadOnly) this.#routes.fleetChanged();
    for (const driver of this.#drivers.values()) driver.fleetChanged(isLoadOnly);
  }

  cutOffChanged(): void {
    this.#routes.cutOffChanged();
  }

  namespacesChanged(): void {
    for (const driver of this.#drivers.values()) driver.namespacesChanged();
  }

  close(): void {
    this.#isClosed = true;
    this.#routes.close(stopping);
    for (const driver of this.#drivers.values()) driver.close();
    this.#publisher.close();
  }

  async *#lines(
    driver: WatchDriver,
    reader: ReaderId,
    leave: () => void,
    documents: DocumentNames | undefined,
  ): AsyncGenerator<readonly WatchLine[]> {
    try {
      for (let lines = await driver.next(reader); lines !== undefined; lines = await driver.next(reader))
        yield documents === undefined ? lines : lines.map((line) => documents.translate(line));
      if (this.#isClosed) throw new ProblemError(stopping);
      if (driver.problem !== undefined) throw new ProblemError(driver.problem);
    } finally {
      leave();
    }
  }
}
