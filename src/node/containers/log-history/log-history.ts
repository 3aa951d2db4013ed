/**
 * Streams the past logs of a deployment or namespace, including removed replicas, and then follows the current
 * replicas. For each node, one time on its own clock divides the past lines from the followed ones.
 */
import type { LogQuery, ReplicaLogLine } from "../../../api/containers.ts";
import type { DeploymentKey } from "../../../api/deployments.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { mayPrintInvites } from "../../../model/permissions/confinement.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { pause } from "../../../ports/clock.ts";
import type { LogSelection } from "../../../wire/rpc/log-history.ts";
import { noReplica, unknownContainer } from "../chosen-container.ts";
import {
  lineChannel,
  pollIntervalMs,
  rangeOf,
  selectedReplicas,
  type CurrentQuery,
  type LogStreams,
} from "../log-streams.ts";
import {
  batched,
  findLogNodes,
  mergeNodes,
  readNode,
  serveHistory,
  type FleetHistoryPorts,
  type LogNodes,
  type NodeSource,
} from "./fleet-history.ts";
import { hashOf, versionOf } from "./versions.ts";

type Lines = Outcome<AsyncIterable<ReplicaLogLine>, Problem>;
/** Opens the logs of a deployment's current replicas, or of a job's latest run. */
type OpenCurrent = (view: DeploymentView, query: CurrentQuery) => Promise<Lines>;

interface Reading extends LogNodes {
  readonly selection: LogSelection;
  readonly views: readonly DeploymentView[];
}

export class LogHistory {
  readonly #ports: FleetHistoryPorts;
  readonly #streams: LogStreams;
  readonly #openCurrent: OpenCurrent;

  constructor(ports: FleetHistoryPorts, streams: LogStreams, openCurrent: OpenCurrent) {
    this.#ports = ports;
    this.#streams = streams;
    this.#openCurrent = openCurrent;
    serveHistory(ports);
  }

  async ofDeployment({ namespace, name }: DeploymentKey, query: LogQuery): Promise<Lines> {
    const { replica, container, version } = query;
    const view = await this.#ports.deployments.inspect({ namespace, name });
    if (!view.ok && (version !== undefined || (query.follow && view.error.code !== "not-found"))) return view;
    const hash = view.ok ? hashOf(view.value, version) : ok(undefined);
    if (!hash.ok) return hash;
    const selection = { namespace, name, ...omitUndefined({ replica, container, templateHash: hash.value }) };
    const found = await findLogNodes(this.#ports, selection, view.ok && query.sinceMs === undefined);
    const problem =
      found.nodes.length > 0 ? undefined : view.ok ? choiceProblem(view.value, query) : view.error;
    if (problem !== undefined)
      return refused({ ...problem, message: [problem.message, ...found.notes].join("; ") });
    return ok(this.#read({ ...found, selection, views: view.ok ? [view.value] : [] }, query));
  }

  async ofNamespace(namespace: string, query: LogQuery): Promise<AsyncIterable<ReplicaLogLine>> {
    const views = await this.#viewsIn(namespace);
    const found = await findLogNodes(this.#ports, { namespace }, false);
    return this.#read({ ...found, selection: { namespace }, views }, { ...query, history: true });
  }

  async #viewsIn(namespace: string): Promise<readonly DeploymentView[]> {
    const views = (await this.#ports.deployments.list(namespace)).filter(isKnown);
    return views.filter(({ spec }) => spec.holder === undefined && !mayPrintInvites(spec));
  }

  async *#read(reading: Reading, given: LogQuery): AsyncGenerator<ReplicaLogLine> {
    const { clock } = this.#ports;
    const { selection, views, nodes, notes } = reading;
    const { follow, tail, sinceMs = 0 } = given;
    const ended = new AbortController();
    const signal = AbortSignal.any([given.signal, ended.signal]);
    const readUntilMs = new Map(
      nodes.map(({ member, nowMs }) => [member.id, follow ? nowMs : Number.MAX_SAFE_INTEGER]),
    );
    const query = {
      ...given,
      signal,
      readUntilMs,
      ...omitUndefined({ templateHash: selection.templateHash }),
    };
    const note = (text: string) =>
      ({ replica: 0, stream: "stderr", atMs: Math.floor(clock.wallMs()), text, isNote: true }) as const;
    const sources = nodes.map(({ member, nowMs }) => {
      const request = {
        ...selection,
        sinceMs,
        ...omitUndefined({ tail, untilMs: follow ? nowMs : undefined }),
      };
      return { nodeName: member.name, batches: readNode(this.#ports, member.id, request, signal) };
    });
    const others = follow ? [] : views.flatMap((view) => this.#otherSources(view, query));
    const viewsByName = new Map(views.map((view) => [view.name, view]));
    // Following starts first, so that no replica comes and goes unseen while a slow client reads the past.
    const followed = follow ? this.#follow(reading, query) : [];
    try {
      try {
        for await (const line of mergeNodes(clock, [...sources, ...others], tail)) {
          const version = versionOf(viewsByName.get(line.name), line.templateHash);
          // The selection also matches another version that differs only in the storage of its volumes.
          if (given.version !== undefined && (version ?? given.version) !== given.version) continue;
          yield version === undefined ? line : { ...line, version };
        }
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof ProblemError)) throw error;
        if (!follow) {
          yield* notes.map(note);
          throw error;
        }
        yield note(error.problem.message);
      }
      yield* notes.map(note);
      yield* followed;
    } finally {
      ended.abort();
    }
  }

  /** Returns the current logs on nodes that reported none, for example because they responded too late. */
  #otherSources(view: DeploymentView, query: CurrentQuery): readonly NodeSource[] {
    const { clock } = this.#ports;
    if (workloadOf(view.spec).kind === "job")
      return [{ batches: batched(clock, this.#currentLines(view, query)) }];
    return selectedReplicas(view, query)
      .filter(({ node }) => query.readUntilMs?.has(node) !== true)
      .map((holder) => {
        const { replica, templateHash, nodeName, node } = holder;
        const lines = this.#streams.linesOf(holder, rangeOf(query, node), query.signal);
        return {
          nodeName,
          batches: batched(clock, withFields(lines, { name: view.name, replica, templateHash })),
        };
      });
  }

  async *#currentLines(view: DeploymentView, query: CurrentQuery) {
    const isOtherVersion = (query.templateHash ?? view.templateHash) !== view.templateHash;
    if (isOtherVersion && workloadOf(view.spec).kind === "job") return;
    const opened = await this.#openCurrent(view, query);
    if (opened.ok) yield* withFields(opened.value, { name: view.name });
    else if (opened.error.code !== "not-found") throw new ProblemError(opened.error);
  }

  /** Follows one deployment until its deletion, or all present and future deployments of a namespace. */
  #follow({ selection, views }: Reading, query: CurrentQuery): AsyncIterable<ReplicaLogLine> {
    const channel = lineChannel(query.signal);
    const followed = new Set<string>();
    /** Jobs whose output has ended. A later run or a new deployment of the same name has another key. */
    const finished = new Map<string, string>();
    const copy = async (view: DeploymentView, from: CurrentQuery): Promise<void> => {
      const key = `${view.epoch} ${view.templateHash}`;
      if (followed.has(view.name) || finished.get(view.name) === key) return;
      followed.add(view.name);
      try {
        for await (const line of this.#currentLines(view, from)) if (!(await channel.push(line))) return;
        finished.set(view.name, key);
      } finally {
        followed.delete(view.name);
      }
    };
    const copyAll = async (): Promise<unknown> => {
      const first = views.map((view) => copy(view, query));
      if (selection.name !== undefined) return Promise.all(first);
      void Promise.allSettled(first);
      const { tail: _tail, ...later } = query;
      for (;;) {
        await pause(this.#ports.clock, pollIntervalMs, query.signal);
        if (query.signal.aborted) return undefined;
        const listed = await this.#viewsIn(selection.namespace).catch(() => []);
        void Promise.allSettled(listed.map((view) => copy(view, later)));
      }
    };
    copyAll().then(
      () => channel.end(),
      (error: unknown) => channel.end(error),
    );
    return channel.read();
  }
}

/** Returns a problem if the query names a container or replica that the deployment does not have. */
function choiceProblem(view: DeploymentView, { container, replica }: LogQuery): Problem | undefined {
  const exists =
    replica === undefined || replica < view.desired || view.replicas.some((one) => one.replica === replica);
  return (
    unknownContainer(view, container) ??
    (exists || view.job !== undefined ? undefined : noReplica(view, replica))
  );
}

async function* withFields<T, Fields>(items: AsyncIterable<T>, fields: Fields): AsyncGenerator<T & Fields> {
  for await (const item of items) yield { ...item, ...fields };
}
