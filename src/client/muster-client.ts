/**
 * The typed API client, which mirrors NodeApi. Errors that NodeApi returns as values are thrown as
 * ProblemError, and a missing agent as AgentUnreachable.
 */
import type { ContainerChoice, LogQuery, NamespaceLogQuery, ReplicaLogLine } from "../api/containers.ts";
import type { DeploymentKey, ListOptions, HistoryQuery, RolloutChange } from "../api/deployments.ts";
import type { TraceRequest } from "../api/network.ts";
import type { Route } from "../api/routes.ts";
import type { KeepCopyRequest, VolumeKey } from "../api/volumes.ts";
import { writeDeadlineMs, type WriteResponse } from "../api/writes.ts";
import type { ExecRequest, ExecSession, TerminalSize } from "../model/container/exec.ts";
import type { AddressedTrafficReport } from "../model/ingress/traffic.ts";
import type { Gauge } from "../model/usage/program-gauge.ts";
import type { Availability } from "../model/fleet/member.ts";
import type { PastUsageQuery } from "../model/usage/past-usage.ts";
import type { LabelsAndTaintsChange } from "../model/fleet/labels-and-taints.ts";
import type { HistoryEvent } from "../model/cohort/event.ts";
import type { Pin } from "../model/images/pin.ts";
import { hasCode, ProblemError, type Problem } from "../model/problems/problem.ts";
import type { Intent, Quota } from "../model/quota/quota.ts";
import type { DeploymentSpec, PullPolicy } from "../model/deployment/spec.ts";
import type { DownView } from "../model/views.ts";
import type { WatchRequest } from "../model/watch/stream.ts";
import type { ResponseOf, Item, RequestOf } from "./http/calls.ts";
import { tryEachAgentOnce, idempotencyOf, withFailover } from "./connection/failover.ts";
import { resumed } from "./streams/resumed.ts";
import { ResumedLogs } from "./streams/resumed-logs.ts";
import { brokenCopy, isReset, throwTruncated, valueIn, completeBody, brokenSave } from "./http/responses.ts";
import { openExecSession, send, type CallOptions } from "./http/send.ts";
import { textLines } from "./streams/text-lines.ts";
import { oneSocket, type AgentConnection, type Connector } from "./connection/connector.ts";
import {
  declareHeaders,
  protocolHeaders,
  pinsHeaders,
  sharersHeaders,
  writeHeaders,
  type DeclareOptions,
} from "./http/write-headers.ts";
import type { MoveRequest, MoveView } from "../model/storage/volume-move.ts";
import { withoutPlaceholders } from "../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { readKnown } from "./queries/known-views.ts";
import { SnapshotsClient } from "./snapshots-client.ts";
import { StoreClient } from "./store-client.ts";
import { bufferedRequest } from "./http/buffered-request.ts";
import { ConfigsClient } from "./configs-client.ts";
import { DocumentsClient } from "./documents-client.ts";
import type { LoadOptions, PruneOptions } from "../api/images.ts";
import { listingsOf } from "./listings.ts";
import type { DrainOptions } from "../api/fleet.ts";
import { editorHeader } from "../model/permissions/caller.ts";
import { isPattern } from "../model/permissions/namespace-pattern.ts";
import { asSupported } from "./earlier-release.ts";

type Abortable = { readonly signal: AbortSignal };

export class MusterClient {
  readonly stores = new StoreClient({
    json: (route, sent, options) => this.#json(route, sent, options),
    lines: (route, sent, signal) => this.#values(route, sent, signal),
    buffered: (route, sent) => this.#buffered(route, sent),
  });
  readonly configs = new ConfigsClient((route, sent, options) => this.#json(route, sent, options));
  readonly documents = new DocumentsClient((route, sent, options) => this.#json(route, sent, options));
  readonly snapshots = new SnapshotsClient(
    (route, sent, options) => this.#json(route, sent, options),
    (route, sent, options) => this.#fetch(route, sent, options),
  );
  readonly #listings = listingsOf((route, sent) => this.#json(route, sent));
  readonly nodes = this.#listings.nodes;
  readonly reachableNodes = this.#listings.reachableNodes;
  readonly listNodes = this.#listings.listNodes;
  readonly promises = this.#listings.promises;
  readonly audit = this.#listings.audit;
  readonly placement = this.#listings.placement;
  readonly usage = this.#listings.usage;
  readonly allVolumes = this.#listings.allVolumes;
  readonly locateVolumes = this.#listings.locateVolumes;
  /** Called for each response that may be stale. */
  onStale: CallOptions["onStale"];
  readonly #connector: Connector;
  #headers: CallOptions["headers"];
  readonly #untilInterrupted: { readonly signal?: AbortSignal };

  /**
   * `connector` is a `Connector` or the path of a local socket. When `interrupted` aborts, pending calls
   * reject with Interrupted.
   */
  constructor(connector: Connector | string, interrupted?: AbortSignal) {
    this.#connector = typeof connector === "string" ? oneSocket(connector) : connector;
    this.#untilInterrupted = interrupted === undefined ? {} : { signal: interrupted };
  }

  /** Returns a client whose calls continue after an interruption, for cleaning up. */
  uninterrupted(): MusterClient {
    return new MusterClient(this.#connector);
  }

  /** Returns a client whose calls reject with Interrupted once `ms` have passed from now. */
  withTimeout(ms: number): MusterClient {
    return new MusterClient(
      this.#connector,
      AbortSignal.any([AbortSignal.timeout(ms), ...Object.values(this.#untilInterrupted)]),
    );
  }

  /** Returns a client whose calls, except streams, send `editorHeader`. An outdated agent ignores it, as `self` shows. */
  asEditorOf(namespace: string): MusterClient {
    const client = new MusterClient(this.#connector, this.#untilInterrupted.signal);
    client.#headers = { [editorHeader]: namespace };
    return client;
  }

  /**
   * Returns the current connection. Opening one may take seconds. Rejects with AgentUnreachable if none
   * opens.
   */
  connection(): Promise<AgentConnection> {
    return this.#connector.open();
  }

  /**
   * Marks the agent of `connection` as unresponsive. Later requests use the next connection, or reopen the same one.
   */
  passOver(connection: AgentConnection): void {
    this.#connector.markFailed(connection);
  }

  status() {
    return this.#json("GET /v1/status", {});
  }

  self() {
    return this.#json("GET /v1/self", {});
  }

  /**
   * Replaces the problems that the calling replica reports. The problems expire after `ttlMs`; use
   * `ProblemReporter` to renew them automatically.
   */
  reportProblems(body: RequestOf<"PUT /v1/self/problems">["body"]) {
    return this.#json("PUT /v1/self/problems", { body });
  }

  /** Replaces the gauges that the calling replica adds to its agent's metrics. They expire after a minute. */
  reportGauges(gauges: readonly Gauge[]) {
    return this.#json("PUT /v1/self/gauges", { body: { gauges: [...gauges] } });
  }

  /** Only a replica of the ingress may report traffic. */
  reportTraffic(reports: readonly AddressedTrafficReport[]) {
    return this.#json("POST /v1/self/traffic", { body: { reports } });
  }

  /** Cordons, drains or uncordons a node, given by name or id prefix. */
  setAvailability(node: string, availability: Availability, options: DrainOptions = {}) {
    return this.#json("PUT /v1/nodes", { body: { node, availability, ...options } });
  }

  /** Changes the labels and taints of a node, given by name or id prefix. */
  changeLabelsAndTaints(node: string, { labels, taints }: LabelsAndTaintsChange) {
    return this.#json("POST /v1/nodes/labels", { body: { node, labels, taints } });
  }

  /** Ends the machines' warnings about a conflict of `NAMESPACE/NAME`. */
  dismissConflict(name: string) {
    return this.#json("DELETE /v1/nodes/conflicts", { query: { name } });
  }

  /** Confirms that the machines that are lost now are off. */
  confirmOff() {
    return this.#json("POST /v1/nodes/off", {});
  }

  /** Permanently removes a node, given by name or id prefix. */
  forgetNode(node: string, force: boolean) {
    return this.#json("DELETE /v1/nodes", { query: { node, force } });
  }

  /** Always sends `once`, because an agent of protocol 6 would otherwise create a reusable invite. */
  invite(ttlMs: number, once = true, id?: string) {
    return this.#json("POST /v1/invites", { body: { ttlMs, once, ...(id && { id }) } });
  }

  invites() {
    return this.#json("GET /v1/invites", {});
  }

  /** `invite` is an id or an id prefix. */
  revokeInvite(invite: string) {
    return this.#json("DELETE /v1/invites", { query: { invite } });
  }

  async deployments(namespace: string | undefined, { complete }: ListOptions = {}) {
    const query = omitUndefined({ namespace, complete });
    return (await this.#json("GET /v1/deployments", { query })).map(withoutPlaceholders);
  }

  async declare(spec: DeploymentSpec, options: DeclareOptions) {
    const [headers, body] = [declareHeaders(options), await asSupported(this, spec)];
    return this.#json("PUT /v1/deployments/:namespace/:name", { key: spec, body }, { headers });
  }

  /**
   * Returns the spec as it would be stored, without changing anything. Secret files are encrypted ("sealed"),
   * and a file that the spec lists without content gets the content that is currently stored.
   */
  async sealed(spec: DeploymentSpec) {
    return this.#json("POST /v1/deployments/:namespace/:name/sealed", {
      key: spec,
      body: await asSupported(this, spec),
    });
  }

  async dryRun(spec: DeploymentSpec, sharers?: readonly string[]) {
    const [headers, body] = [sharersHeaders(sharers), await asSupported(this, spec)];
    return this.#json("POST /v1/deployments/:namespace/:name/dry-run", { key: spec, body }, { headers });
  }

  dryRunRollback(key: DeploymentKey, to: number) {
    return this.#json("POST /v1/deployments/:namespace/:name/rollout/dry-run", { key, body: { to } });
  }

  scale(key: DeploymentKey, replicas: number) {
    const sent = { key, body: { replicas } };
    return this.#json("PUT /v1/deployments/:namespace/:name/scale", sent, { headers: writeHeaders() });
  }

  /** Pauses, resumes or rolls back an update. */
  steer(key: DeploymentKey, change: RolloutChange) {
    const sent = { key, body: change };
    return this.#json("POST /v1/deployments/:namespace/:name/rollout", sent, { headers: writeHeaders() });
  }

  /** Recovers the deployment from the surviving members of its cohort after quorum loss. */
  recover(key: DeploymentKey, mayRunTwice: boolean) {
    return this.#json("POST /v1/deployments/:namespace/:name/recovery", { key, body: { mayRunTwice } });
  }

  /** Starts a rolling restart. */
  async restart(key: DeploymentKey, pins?: readonly Pin[]): Promise<WriteResponse> {
    const sent = { key, query: {} };
    const options = { headers: { ...writeHeaders(), ...pinsHeaders(pins) } };
    const text = await this.#text("POST /v1/deployments/:namespace/:name/restart", sent, options);
    // Without a replica in the query, the route returns a WriteResponse.
    const response: WriteResponse = JSON.parse(text);
    return response;
  }

  /** Restarts one or all containers of a replica in place. */
  async restartReplica(key: DeploymentKey, replica: number, container?: string): Promise<void> {
    const query = { replica, ...omitUndefined({ container }) };
    await this.#text("POST /v1/deployments/:namespace/:name/restart", { key, query });
  }

  delete(key: DeploymentKey) {
    return this.#json("DELETE /v1/deployments/:namespace/:name", { key }, { headers: writeHeaders() });
  }

  /**
   * Like `inspect`, but if no member of the cohort responds, returns an `UnknownDeployment` without retrying.
   */
  async find(key: DeploymentKey) {
    return withoutPlaceholders(await this.#json("GET /v1/deployments/:namespace/:name", { key }));
  }

  /**
   * Returns a deployment's state. Retries for a few seconds while no member of its cohort responds, and then
   * rejects with `no-steward`.
   */
  inspect(key: DeploymentKey) {
    return readKnown(() => this.find(key));
  }

  runs(key: DeploymentKey) {
    return this.#json("GET /v1/deployments/:namespace/:name/runs", { key });
  }

  beginRun(key: DeploymentKey) {
    return this.#json("POST /v1/deployments/:namespace/:name/runs", { key }, { headers: writeHeaders() });
  }

  endRun(key: DeploymentKey, query: { readonly run?: number; readonly expire?: boolean } = {}) {
    return this.#json(
      "POST /v1/deployments/:namespace/:name/runs/end",
      { key, query },
      { headers: writeHeaders() },
    );
  }

  verifyEvents(key: DeploymentKey, query: { readonly against?: string }) {
    return this.#json("GET /v1/deployments/:namespace/:name/events/verify", { key, query });
  }

  cohort(key: DeploymentKey) {
    return this.#json("GET /v1/deployments/:namespace/:name/cohort", { key });
  }

  /**
   * Leaves the fleet, or with `keep` only stops the agent. Resolves when the agent confirms or exits. `force`
   * proceeds even if deployments would lose their quorum.
   */
  down(keep: boolean, force = false): Promise<DownView> {
    // Omit `force` when unset. An upgrade sends this request to stop an agent of an older release, which
    // refuses unknown fields.
    return this.#end(force ? { keep, force } : { keep });
  }

  /** Makes a node, given by name or id prefix, leave the fleet. `forget` also removes its keys. */
  leave(node: string, options: { readonly forget?: boolean } = {}) {
    return this.#json("POST /v1/down", { body: { keep: false, node, ...options } });
  }

  /** Stops the containers and the agent. The node stays in the fleet. */
  async halt(): Promise<void> {
    await this.#end({ keep: false, halt: true });
  }

  async #end(body: {
    readonly keep: boolean;
    readonly force?: true;
    readonly halt?: true;
  }): Promise<DownView> {
    const response = await this.#fetch("POST /v1/down", { body }, this.#untilInterrupted);
    return (await response.json().catch(() => ({}))) as DownView;
  }

  async *events(
    key: DeploymentKey,
    { follow, sinceIndex, tail, signal }: HistoryQuery,
  ): AsyncGenerator<HistoryEvent> {
    const sent = { key, query: { follow, since: sinceIndex, ...omitUndefined({ tail }) } };
    let kind = "message";
    for await (const line of this.#lines("GET /v1/deployments/:namespace/:name/events", sent, signal)) {
      if (line === "") kind = "message";
      else if (line.startsWith("event: ")) kind = line.slice("event: ".length);
      else if (line.startsWith("data: ")) {
        if (kind === "problem") {
          const problem: Problem = JSON.parse(line.slice("data: ".length));
          throw new ProblemError(problem);
        }
        const event: HistoryEvent = JSON.parse(line.slice("data: ".length));
        yield event;
      }
    }
  }

  /** Opens one stream to one agent. Use `watchFleet` to reconnect automatically. */
  watch(request: WatchRequest, signal: AbortSignal) {
    return this.#values("POST /v1/watch", { body: request }, signal);
  }

  /** Acknowledges the route message with the sequence number `n`, and all earlier messages. */
  ack(n: number) {
    return this.#json("POST /v1/watch/ack", { body: { n } });
  }

  /**
   * Streams logs. With `follow`, the stream resumes through the next remote agent if the connected agent
   * dies.
   */
  logs(key: DeploymentKey, query: LogQuery): AsyncGenerator<ReplicaLogLine> {
    const read = ({ signal, sinceMs, ...which }: LogQuery) => {
      const sent = { key, query: { ...which, ...omitUndefined({ since: sinceMs }) } };
      return this.#values("GET /v1/deployments/:namespace/:name/logs", sent, signal);
    };
    return this.#resumedLogs(query, read);
  }

  /** Streams the logs of a namespace's current and removed replicas, in time order. */
  namespaceLogs(namespace: string, query: NamespaceLogQuery): AsyncGenerator<ReplicaLogLine> {
    return this.#resumedLogs({ ...query, history: true }, ({ signal, follow, tail, sinceMs: since }) => {
      const sent = { key: { namespace }, query: { follow, ...omitUndefined({ tail, since }) } };
      return this.#values("GET /v1/namespaces/:namespace/logs", sent, signal);
    });
  }

  async *#resumedLogs(
    query: LogQuery,
    read: (query: LogQuery) => AsyncIterable<ReplicaLogLine>,
  ): AsyncGenerator<ReplicaLogLine> {
    if (!query.follow) return yield* read(query);
    const position = new ResumedLogs(query);
    const open = (signal: AbortSignal) => read({ ...position.nextQuery(), signal });
    const lines = resumed(
      this,
      { open },
      { signal: query.signal, onBreak: tryEachAgentOnce(this.#connector) },
    );
    for await (const line of lines) if (position.isNew(line)) yield line;
  }

  exec(key: DeploymentKey, choice: ContainerChoice, request: ExecRequest): Promise<ExecSession> {
    return this.#session("GET /v1/deployments/:namespace/:name/exec", { key, query: choice }, request);
  }

  attach(
    key: DeploymentKey,
    choice: ContainerChoice,
    terminal: TerminalSize | undefined,
  ): Promise<ExecSession> {
    const request = terminal === undefined ? {} : { terminal };
    return this.#session("GET /v1/deployments/:namespace/:name/attach", { key, query: choice }, request);
  }

  /** Opens a connection to a port of the given replica, or of any running replica. */
  forward(
    key: DeploymentKey,
    query: { readonly replica?: number; readonly port: number },
  ): Promise<ExecSession> {
    return this.#session("GET /v1/deployments/:namespace/:name/forward", { key, query }, {});
  }

  /** Streams a tar archive. The stream throws if the archive is truncated. */
  async copyOut(
    key: DeploymentKey,
    choice: ContainerChoice,
    path: string,
  ): Promise<AsyncIterable<Uint8Array>> {
    const sent = { key, query: { ...choice, path } };
    try {
      const { body } = await this.#fetch(
        "GET /v1/deployments/:namespace/:name/files",
        sent,
        this.#untilInterrupted,
      );
      return completeBody(body ?? new ReadableStream<Uint8Array>(), (error) => {
        throw brokenCopy(error);
      });
    } catch (error) {
      // A connection reset means that the agent had begun to respond, but the connection broke before the
      // first bytes arrived.
      throw isReset(error) ? brokenCopy(error) : error;
    }
  }

  async copyIn(
    key: DeploymentKey,
    choice: ContainerChoice,
    { path, archive }: { readonly path: string; readonly archive: ReadableStream<Uint8Array> },
  ): Promise<void> {
    const sent = { key, query: { ...choice, path }, archive };
    await this.#text("PUT /v1/deployments/:namespace/:name/files", sent);
  }

  pastUsage(query: PastUsageQuery = {}) {
    return this.#json("GET /v1/usage/past", { query: { scope: "fleet", ...query } });
  }

  network(scope: "fleet" | "node") {
    return this.#json("GET /v1/network", { query: { scope } });
  }

  copyLinks() {
    return this.#json("GET /v1/network/copy-links", {});
  }

  async namespaces() {
    return (await this.namespacesAndPatterns()).filter(({ name }) => !isPattern(name));
  }

  /** Also returns an entry for each pattern that has a quota. */
  namespacesAndPatterns() {
    return this.#json("GET /v1/namespaces", {});
  }

  setNamespace(name: string, isOpen: boolean) {
    return this.#json("PUT /v1/namespaces", { body: { name, isOpen } });
  }

  access() {
    return this.#json("GET /v1/access", {});
  }

  grantAccess(body: RequestOf<"POST /v1/access">["body"]) {
    return this.#json("POST /v1/access", { body });
  }

  revokeAccess(name: string) {
    return this.#json("DELETE /v1/access", { query: { name } });
  }

  /** Replaces the whole quota. `{}` removes it. */
  setQuota(name: string, quota: Quota) {
    return this.#json("PUT /v1/namespaces", { body: { name, quota } });
  }

  /** Returns an order in which the changes fit within the namespace's quota. */
  planQuota(namespace: string, intent: Intent) {
    return this.#json("POST /v1/namespaces/:namespace/quota-plan", { key: { namespace }, body: intent });
  }

  /** Resolves a DNS name as a replica in the namespace would. */
  resolve(name: string, namespace: string) {
    return this.#json("GET /v1/names", { query: { name, namespace } });
  }

  /** Traces a packet's path. Both ends must be a replica, a deployment or a node. */
  trace({ port, ...ends }: TraceRequest) {
    const { number, protocol = "tcp" } = port ?? {};
    const query = { ...ends, protocol, ...omitUndefined({ port: number }) };
    return this.#json("GET /v1/network/trace", { query });
  }

  /** Abandons a deployment's data on a node that will not return. */
  forgetData(key: DeploymentKey, node: string) {
    return this.#json("DELETE /v1/deployments/:namespace/:name/data", { key, query: { node } });
  }

  /** Returns the consequences of `forgetData`, and changes nothing. */
  previewForgetData(key: DeploymentKey, node: string) {
    return this.#json("POST /v1/deployments/:namespace/:name/data/dry-run", { key, query: { node } });
  }

  verifyCopies(key: DeploymentKey, replica?: number) {
    const sent = { key, body: omitUndefined({ replica }) };
    return this.#json("POST /v1/deployments/:namespace/:name/copies/verify", sent, {
      headers: writeHeaders(),
    });
  }

  keepCopy(key: DeploymentKey, body: KeepCopyRequest) {
    const sent = { key, body };
    return this.#json("POST /v1/deployments/:namespace/:name/copies/keep", sent, { headers: writeHeaders() });
  }

  /**
   * Starts moving volume data to another node. Ignores the client's interrupt signal, because an interrupted
   * caller needs the response in order to cancel the move.
   */
  beginMove(body: MoveRequest) {
    return this.#json(
      "POST /v1/volumes/moves",
      { body },
      { signal: AbortSignal.timeout(2 * writeDeadlineMs) },
    );
  }

  moves(from: string) {
    return this.#json("GET /v1/volumes/moves", { query: { from } });
  }

  /** Cancels a volume move. Works even after the client's interrupt signal has aborted. */
  cancelMove({ from, id }: MoveView) {
    const signal = AbortSignal.timeout(2 * writeDeadlineMs);
    return this.#json("DELETE /v1/volumes/moves", { query: { from, id } }, { signal });
  }

  async removeVolume(
    { namespace, name }: VolumeKey,
    volume: string,
    {
      isOld = false,
      ...rest
    }: Readonly<{ isOld?: boolean; node?: string; force?: true; identity?: string }> = {},
  ): Promise<void> {
    const query = { namespace, ...omitUndefined({ name, ...rest }), volume };
    await this.#text(isOld ? "DELETE /v1/volumes/old" : "DELETE /v1/volumes", { query });
  }

  async removeReplicatedVolume(namespace: string, volume: string): Promise<void> {
    await this.#text("DELETE /v1/volumes/replicated", { query: { namespace, volume } });
  }

  images() {
    return this.#json("GET /v1/images", {});
  }

  imagePorts(reference: string, namespace: string) {
    return this.#json("GET /v1/images/ports", { query: { reference, namespace } }).catch((error: unknown) => {
      // An agent with protocol 6 refuses `namespace`.
      if (!hasCode(error, "invalid-request")) throw error;
      return this.#json("GET /v1/images/ports", { query: { reference } });
    });
  }

  image(reference: string) {
    return this.#json("GET /v1/images/details", { query: { reference } });
  }

  loadedImages() {
    return this.#json("GET /v1/images/loaded", {});
  }

  removeImage(reference: string) {
    return this.#json("DELETE /v1/images", { query: { reference } });
  }

  /** Resolves image tags to digests at their registries. */
  tags(references: readonly string[], loginsOf?: DeploymentKey) {
    return this.#json("POST /v1/images/tags", {
      body: { references: [...references], ...(loginsOf && { loginsOf }) },
    });
  }

  pruneImages(options: PruneOptions) {
    return this.#json("POST /v1/images/prune", { body: options });
  }

  pullImage(reference: string, { pull, signal }: { readonly pull: PullPolicy } & Abortable) {
    return this.#values("POST /v1/images/pull", { body: { reference, pull } }, signal);
  }

  missingBlobs(body: RequestOf<"POST /v1/images/blobs">["body"]) {
    return this.#json("POST /v1/images/blobs", { body });
  }

  /** Imports the images of an archive. `path` is an absolute path on the agent's machine. */
  loadImages(path: string, { signal, ...rest }: LoadOptions & Abortable) {
    return this.#values("POST /v1/images/load", { body: { path, ...rest } }, signal);
  }

  /** Like `loadImages`, but uploads the archive from the caller's machine. */
  uploadImages(
    archive: ReadableStream<Uint8Array>,
    { signal, ...query }: LoadOptions & { zstd?: boolean } & Abortable,
  ) {
    return this.#values("POST /v1/images/upload", { query, archive }, signal);
  }

  pushImage(reference: string, { destination, signal }: { readonly destination: string } & Abortable) {
    return this.#values("POST /v1/images/push", { body: { reference, destination } }, signal);
  }

  async saveImages(references: readonly string[], signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    const sent = { body: { references: [...references] } };
    const { body } = await this.#fetch("POST /v1/images/save", sent, { signal });
    return completeBody(body ?? new Blob([]).stream(), brokenSave(signal));
  }

  #session<const R extends Route>(route: R, sent: RequestOf<R>, request: object): Promise<ExecSession> {
    return withFailover(this.#connector, "read", (connection) =>
      openExecSession({ connection, connector: this.#connector }, route, sent, {
        request,
        ...this.#untilInterrupted,
      }),
    );
  }

  /** Yields one JSON value per line. Throws if a line contains a problem. */
  async *#values<const R extends Route>(
    route: R,
    sent: RequestOf<R>,
    signal: AbortSignal,
  ): AsyncGenerator<Item<R>> {
    // Empty lines are keepalives, which stop the ingress from closing an idle stream.
    for await (const text of this.#lines(route, sent, signal)) if (text !== "") yield valueIn<Item<R>>(text);
  }

  async #json<const R extends Route>(route: R, sent: RequestOf<R>, options: CallOptions = {}) {
    return JSON.parse(await this.#text(route, sent, options)) as ResponseOf<R>;
  }

  async #text<const R extends Route>(
    route: R,
    sent: RequestOf<R>,
    options: CallOptions = {},
  ): Promise<string> {
    return new TextDecoder().decode((await this.#buffered(route, sent, options)).bytes);
  }

  #buffered<const R extends Route>(route: R, sent: RequestOf<R>, options: CallOptions = {}) {
    const headers = { ...protocolHeaders, ...this.#headers, ...options.headers };
    const all = { ...this.#untilInterrupted, ...options, headers, onStale: this.onStale };
    return bufferedRequest(this.#connector, route, sent, all);
  }

  /** Ends without an error when the caller's signal aborts. */
  async *#lines<const R extends Route>(
    route: R,
    sent: RequestOf<R>,
    signal: AbortSignal,
  ): AsyncGenerator<string> {
    try {
      const { body } = await this.#fetch(route, sent, { signal });
      if (body !== null) yield* textLines(completeBody(body, throwTruncated));
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  #fetch<const R extends Route>(route: R, sent: RequestOf<R>, options: CallOptions): Promise<Response> {
    return withFailover(this.#connector, idempotencyOf(route), (connection) =>
      send({ connection, connector: this.#connector }, route, sent, { ...options, onStale: this.onStale }),
    );
  }
}
