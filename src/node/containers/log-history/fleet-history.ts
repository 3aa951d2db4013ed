/**
 * Finds the nodes that have logs of a deployment or namespace, and merges their lines by time. A node that
 * cannot be read is named in a note, and does not stop the others.
 */
import * as v from "valibot";
import type { ReplicaLogLine } from "../../../api/containers.ts";
import { joined } from "../../../format/counting.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { Clock } from "../../../ports/clock.ts";
import { decodeAs } from "../../../wire/encoding/codec.ts";
import {
  historyItemsSchema,
  historyRequestSchema,
  type HistoryItem,
  type HistoryLine,
  type HistoryRequest,
  type LogSelection,
} from "../../../wire/rpc/log-history.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { logHistoryMethod } from "../../../wire/rpc/streams.ts";
import { gather, unreachableIn, type ListingPorts } from "../../fleet/listings.ts";
import { inBatches } from "../../peers/batches.ts";
import { withTimeout } from "../../turn/with-timeout.ts";
import { receiveBatches, sendBatches } from "../log-batches.ts";
import { localHistory, localLogs, slotOf, type LocalHistoryPorts } from "./local-history.ts";
import { mergeByTime } from "./merge-by-time.ts";

export type FleetHistoryPorts = LocalHistoryPorts & ListingPorts;

export interface LogNodes {
  /** The nodes that have logs, each with the time on its own clock. */
  readonly nodes: readonly { readonly member: MemberRecord; readonly nowMs: number }[];
  readonly notes: readonly string[];
}

export interface NodeSource {
  readonly nodeName?: string;
  readonly batches: AsyncGenerator<readonly HistoryItem[]>;
}

const findTimeoutMs = 2_000;
/** The merge waits for the next line of every node, so a node that sends nothing for this long is dropped. */
const silenceMs = 10_000;

export function serveHistory(ports: FleetHistoryPorts): void {
  ports.discovery.serve(methods.hasLogs, ({ hasLogs }) => hasLogs);
  ports.peers.handle(methods.hasLogs, async (_from, selection) => ({
    hasLogs: (await localLogs(ports, selection)).length > 0,
    nowMs: Math.floor(ports.clock.wallMs()),
  }));
  ports.peers.handleStream(
    logHistoryMethod,
    (_from, header, duplex) =>
      void sendBatches(ports, duplex, (signal) =>
        batched(ports.clock, localHistory(ports, decodeAs(historyRequestSchema, header), signal)),
      ),
  );
}

/** Queries all nodes. With `isRecent`, a partial view queries only the nodes in the deployment's history. */
export async function findLogNodes(
  ports: FleetHistoryPorts,
  selection: LogSelection,
  isRecent: boolean,
): Promise<LogNodes> {
  const [method, timeoutMs] = [methods.hasLogs, findTimeoutMs];
  const found = isRecent
    ? await gather(ports, selection, {
        method,
        timeoutMs,
        request: () => selection,
        row: (member, response) => ({ member, response }),
      })
    : await ports.discovery.query(method, selection, { timeoutMs });
  const [unreachable, isTruncated] =
    "silent" in found
      ? [unreachableIn(found), found.isTruncated]
      : [found.unreachable, found.next !== undefined];
  const full = found.rows.flatMap(({ member: { name, meta } }) =>
    meta.warnings?.some(({ kind }) => kind === "space") === true ? name : [],
  );
  const notes = [
    full.length > 0
      ? `disk space is low on ${joined(full)}, so logs of removed replicas may have been dropped`
      : undefined,
    unreachable.length > 0
      ? `no response from ${joined(unreachable)}; any logs stored there are missing`
      : undefined,
    isTruncated ? `only ${found.rows.length} nodes are read; select one deployment or replica` : undefined,
  ];
  return {
    nodes: found.rows.flatMap(({ member, response: { hasLogs, nowMs } }) =>
      hasLogs ? { member, nowMs } : [],
    ),
    notes: notes.filter((note) => note !== undefined),
  };
}

/** Groups items into batches of up to 256 lines, or about a million bytes. */
export function batched(clock: Clock, items: AsyncIterable<HistoryItem>): NodeSource["batches"] {
  const weigh = (item: HistoryItem) => Math.max(1, "count" in item ? item.count : item.text.length / 1_024);
  return inBatches(items, { clock, max: 256, weigh });
}

export async function* readNode(
  ports: FleetHistoryPorts,
  node: string,
  header: HistoryRequest,
  signal: AbortSignal,
): NodeSource["batches"] {
  if (node === ports.peers.self) return yield* batched(ports.clock, localHistory(ports, header, signal));
  for await (const batch of receiveBatches(ports.peers, { node, method: logHistoryMethod, header }, signal))
    yield v.parse(historyItemsSchema, batch);
}

/** Yields the last `tail` lines of each replica, and then throws a ProblemError if a source failed. */
export async function* mergeNodes(
  clock: Clock,
  sources: readonly NodeSource[],
  tail = Infinity,
): AsyncGenerator<HistoryLine & ReplicaLogLine> {
  const counts = new Map<string, number>();
  const failures = new Set<string>();
  const nextOf = async ({ nodeName = "a node", batches }: NodeSource) => {
    const timeoutError = () => new Error(`no data for ${silenceMs / 1_000} s`);
    const next = await withTimeout(clock, silenceMs, batches.next(), timeoutError).catch(
      (error: unknown) => void failures.add(`${nodeName} (${errorMessage(error)})`),
    );
    return next === undefined || next.done === true ? undefined : next.value;
  };
  async function* linesOf(source: NodeSource, first: ReturnType<typeof nextOf>) {
    const { batches: _batches, ...origin } = source;
    for (let batch = await first; batch !== undefined; batch = await nextOf(source))
      for (const item of batch)
        if ("count" in item) counts.set(item.slot, (counts.get(item.slot) ?? 0) + item.count);
        else yield { ...item, ...origin };
  }
  try {
    // All sources start at once, so that their timeouts overlap.
    const started = sources.map((source) => ({ firstMs: 0, items: linesOf(source, nextOf(source)) }));
    for await (const line of mergeByTime(started)) {
      const left = counts.get(slotOf(line)) ?? 0;
      if (left > tail) counts.set(slotOf(line), left - 1);
      else yield line;
    }
  } finally {
    // A hung source would never finish returning.
    void Promise.allSettled(sources.map(({ batches }) => batches.return(undefined)));
  }
  if (failures.size > 0)
    throw new ProblemError({
      code: "unreachable",
      message: `some lines are missing: cannot read the logs on ${joined([...failures])}`,
      ...advise`try again; ${{ kind: "list-nodes" }} shows which nodes are up`,
    });
}
