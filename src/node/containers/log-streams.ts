/**
 * Streams the logs of replicas on any node. With `follow`, the client keeps receiving a replica's logs across
 * container restarts, agent restarts and moves to another node. To achieve this, this module polls the
 * deployment, opens one stream for each promise of a selected replica, and resumes an interrupted stream
 * after the last line received.
 */
import * as v from "valibot";
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import type { LogLine } from "../../model/container/log-line.ts";
import type { NodeId, PromiseId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import { RuntimeError, type ContainerRuntime } from "../../ports/container-runtime.ts";
import type { Logger } from "../../ports/logger.ts";
import { awardedHash } from "../../model/deployment/spec-version.ts";
import { logLinesSchema, logsHeaderSchema, logsMethod } from "../../wire/rpc/streams.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { inBatches } from "../peers/batches.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { asUnreachable } from "./failures.ts";
import { LogPosition } from "../../model/container/log-position.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { mayHaveStarted, noReplica, runOf, unknownContainer } from "./chosen-container.ts";
import { receiveBatches, sendBatches } from "./log-batches.ts";
import { versionOf } from "./log-history/versions.ts";
import { Channel } from "../peers/message-stream.ts";
import type { Peers } from "../peers/peers.ts";

export interface LogStreamsPorts {
  readonly peers: Peers;
  readonly promiseTable: PromiseTableDriver;
  readonly runtime: ContainerRuntime;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface CurrentQuery extends LogQuery {
  /** For each node, the time before which the caller reads that node's lines by other means. */
  readonly readUntilMs?: ReadonlyMap<NodeId, number>;
  readonly templateHash?: string;
}

const linesInFlightMax = 1_024;
const linesPerMessageMax = 64;
/**
 * A line longer than this counts as several lines toward the two limits above. That bounds the buffered bytes
 * and keeps a batch below the message size limit.
 */
const lineLength = 16 * 1024;
const weigh = ({ text }: LogLine): number => Math.max(1, text.length / lineLength);
/** Poll interval, and thus the longest delay before a followed log notices that a replica has moved. */
export const pollIntervalMs = 1_000;
/** Initial poll interval while there is no replica to read. It doubles after each poll. */
const firstPollIntervalMs = 100;
/** Time to wait for the final lines of a deleted deployment. */
const finalLinesWaitMs = 2_000;

/** The range of lines to request from one replica's node. */
interface Range {
  readonly follow: boolean;
  readonly tail?: number;
  readonly sinceMs?: number;
  readonly container?: string;
}

interface Reader {
  readonly position: LogPosition;
  isUnderWay: boolean;
}

export type Holder = Pick<ReplicaView, "promise" | "node" | "nodeName" | "replica">;

type FetchDeployment = () => Promise<Outcome<DeploymentView, Problem>>;

export class LogStreams {
  readonly #ports: LogStreamsPorts;

  constructor(ports: LogStreamsPorts) {
    this.#ports = ports;
    ports.peers.handleStream(
      logsMethod,
      (_from, header, stream) => void sendBatches(ports, stream, (signal) => this.#batches(header, signal)),
    );
  }

  /**
   * Streams lines as they arrive, in order for each replica. `fetchDeployment` fetches the current state of the
   * deployment.
   */
  logs(
    view: DeploymentView,
    query: CurrentQuery,
    fetchDeployment: FetchDeployment,
  ): Outcome<AsyncIterable<ReplicaLogLine>, Problem> {
    const unknown = unknownContainer(view, query.container);
    if (unknown !== undefined) return refused(unknown);
    const wanted = selectedReplicas(view, query);
    if (wanted.length === 0 && !(query.follow && (query.history === true || isPending(view, query))))
      return refused(noReplica(view, query.replica));
    const channel = lineChannel(query.signal);
    const work = query.follow
      ? this.#follow(view, query, { channel, fetchDeployment })
      : this.#copyAll(wanted, query, channel);
    void work.then(
      () => channel.end(),
      (error: unknown) => channel.end(query.signal.aborted ? undefined : error),
    );
    return ok(channel.read());
  }

  /**
   * Copies the lines of all `wanted` replicas into the channel. Waits for all of them to finish, then rejects
   * with the first error, if any.
   */
  async #copyAll(
    wanted: readonly ReplicaView[],
    query: CurrentQuery,
    channel: Channel<ReplicaLogLine>,
  ): Promise<void> {
    const copies = wanted.map((replica) =>
      this.#copy(replica, rangeOf(query, replica.node), { query, channel }),
    );
    for (const copy of await Promise.allSettled(copies)) if (copy.status === "rejected") throw copy.reason;
  }

  async #follow(
    first: DeploymentView,
    query: CurrentQuery,
    {
      channel,
      fetchDeployment,
    }: { readonly channel: Channel<ReplicaLogLine>; readonly fetchDeployment: FetchDeployment },
  ): Promise<void> {
    const readers = new Map<PromiseId, Reader>();
    const inFlight = new Set<Promise<void>>();
    const read = (view: DeploymentView, replica: ReplicaView, isNew: boolean): void => {
      const reader = readers.get(replica.promise) ?? { position: new LogPosition(), isUnderWay: false };
      readers.set(replica.promise, reader);
      if (reader.isUnderWay) return;
      reader.isUnderWay = true;
      // `tail` does not apply to a replica that appears later, because all of its lines are new.
      const begin = rangeOf(isNew ? { ...query, tail: undefined } : query, replica.node);
      const range = reader.position.resume(begin);
      const { nodeName, templateHash } = replica;
      const version = versionOf(view, templateHash);
      const origin = query.history === true ? omitUndefined({ nodeName, templateHash, version }) : {};
      const task = this.#copy(replica, range, { query, channel, origin, position: reader.position })
        .catch((error: unknown) =>
          this.#ports.logger.debug("log stream interrupted", {
            promise: replica.promise,
            error: String(error),
          }),
        )
        .finally(() => {
          reader.isUnderWay = false;
          inFlight.delete(task);
        });
      inFlight.add(task);
    };
    for (const replica of selectedReplicas(first, query)) read(first, replica, false);
    let pauseMs = firstPollIntervalMs / 2;
    while (!query.signal.aborted) {
      pauseMs = readers.size === 0 ? Math.min(2 * pauseMs, pollIntervalMs) : pollIntervalMs;
      await pause(this.#ports.clock, pauseMs, query.signal);
      const seen = await fetchDeployment().catch(() => undefined);
      // Ignore a failed lookup: the next poll may succeed, and the open streams continue meanwhile.
      if (seen === undefined || (!seen.ok && seen.error.code !== "not-found")) continue;
      if (!seen.ok || seen.value.status === "deleted") break;
      for (const replica of selectedReplicas(seen.value, query)) read(seen.value, replica, true);
    }
    await Promise.race([Promise.all(inFlight), pause(this.#ports.clock, finalLinesWaitMs, query.signal)]);
  }

  /**
   * Copies one replica's lines into the channel. Rejects if its node is unreachable or the stream is
   * interrupted.
   */
  async #copy(
    replica: ReplicaView,
    range: Range,
    to: {
      readonly query: CurrentQuery;
      readonly channel: Channel<ReplicaLogLine>;
      readonly position?: LogPosition;
      readonly origin?: Partial<ReplicaLogLine>;
    },
  ): Promise<void> {
    for await (const line of this.linesOf(replica, range, to.query.signal)) {
      if (to.position?.isKnown(line) === true) continue;
      if (!(await to.channel.push({ ...line, replica: replica.replica, ...to.origin }))) return;
      to.position?.passed(line);
    }
  }

  /** Yields one replica's lines. Rejects if its node is unreachable or the stream is interrupted. */
  async *linesOf(replica: Holder, range: Range, signal: AbortSignal): AsyncGenerator<LogLine> {
    const { promise, node } = replica;
    if (node === this.#ports.peers.self) {
      yield* this.#localLines(promise, { ...range, signal });
      return;
    }
    const request = { node, method: logsMethod, header: { promise, ...range } };
    try {
      for await (const message of receiveBatches(this.#ports.peers, request, signal))
        yield* v.parse(logLinesSchema, message);
    } catch (error) {
      throw asUnreachable(`the log stream of replica ${replica.replica}`, replica.nodeName, error);
    }
  }

  /**
   * Yields the lines of a local container, then any further lines from a job's saved output. A job's
   * container can be removed during the read, and its remaining lines are then only in the saved output.
   */
  async *#localLines(
    promise: PromiseId,
    range: Range & { readonly signal: AbortSignal },
  ): AsyncGenerator<LogLine> {
    // The log of a restarted container begins with the lines of its earlier runs. `position` filters out
    // these duplicates.
    const position = new LogPosition();
    yield* this.#linesOfContainer(promise, range, position);
    const { sinceMs = 0, tail = Infinity } = position.resume(range);
    const kept = await this.#ports.promiseTable.outputs.lines(promise, range.container);
    const rest = kept.filter((line) => line.atMs >= sinceMs && !position.isKnown(line));
    yield* rest.slice(Math.max(0, rest.length - tail));
  }

  /**
   * Yields the lines of the promise's container. With `follow`, continues with the next run after each
   * restart.
   */
  async *#linesOfContainer(
    promise: PromiseId,
    { signal, container, ...range }: Range & { readonly signal: AbortSignal },
    position: LogPosition,
  ): AsyncGenerator<LogLine> {
    const begunMs = this.#ports.clock.wallMs();
    let begin = range;
    let last: string | undefined;
    while (!signal.aborted) {
      const id = runOf(this.#ports.promiseTable, promise, container);
      if (id === undefined || (id === last && !range.follow)) return;
      if (id === last) {
        await this.#ports.promiseTable.nextChange(signal);
        continue;
      }
      last = id;
      try {
        for await (const line of this.#ports.runtime.logs(id, { ...position.resume(begin), signal })) {
          if (position.isKnown(line)) continue;
          position.passed(line);
          yield line;
        }
      } catch (error) {
        if (!(error instanceof RuntimeError) || error.info.code !== "no-such-container") throw error;
        if (!range.follow) return;
        // The promise table records a container's ID before the container is created, so retry after the next
        // change.
        last = undefined;
        await this.#ports.promiseTable.nextChange(signal);
        continue;
      }
      if (!range.follow) return;
      begin = { follow: true, sinceMs: Math.max(range.sinceMs ?? 0, begunMs) };
    }
  }

  #batches(header: Uint8Array, signal: AbortSignal): AsyncIterable<readonly LogLine[]> {
    const { promise, ...range } = decodeAs(logsHeaderSchema, header);
    const lines = this.#localLines(promise, { ...range, signal });
    return inBatches(lines, { clock: this.#ports.clock, max: linesPerMessageMax, weigh });
  }
}

/** Returns a bounded queue of lines that ends when the signal aborts. */
export function lineChannel(signal: AbortSignal): Channel<ReplicaLogLine> {
  const channel = new Channel<ReplicaLogLine>(linesInFlightMax, weigh);
  signal.addEventListener("abort", () => channel.end(), { once: true });
  return channel;
}

export function selectedReplicas(
  view: DeploymentView,
  { replica, templateHash }: CurrentQuery,
): readonly ReplicaView[] {
  return view.replicas.filter(
    (one) =>
      (isHeld(one) || mayHaveStarted(view, one)) &&
      (replica === undefined || one.replica === replica) &&
      (templateHash === undefined || awardedHash(one.templateHash) === templateHash),
  );
}

/**
 * Returns whether the requested replica is expected soon, as in a deployment that was just created and has no
 * node yet.
 */
function isPending({ desired, unplaced }: DeploymentView, { replica = 0 }: LogQuery): boolean {
  return replica < desired && unplaced.length === 0;
}

function isHeld({ phase }: ReplicaView): boolean {
  return phase !== "awarded" && phase !== "broken" && phase !== "stopped";
}

export function rangeOf(
  query: Omit<CurrentQuery, "tail"> & { readonly tail?: number | undefined },
  node: NodeId,
): Range {
  const { follow, tail, sinceMs, container } = query;
  const readMs = query.readUntilMs?.get(node);
  const begin =
    readMs === undefined ? omitUndefined({ tail, sinceMs }) : { sinceMs: Math.max(readMs, sinceMs ?? 0) };
  return { follow, ...begin, ...omitUndefined({ container }) };
}
