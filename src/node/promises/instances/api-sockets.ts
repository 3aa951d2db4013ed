/**
 * Decides which replicas on this node have a socket to the Muster API, based on the promise table. The API
 * server, which starts after the rest of the agent, serves the sockets. A replica starts only once its socket
 * accepts connections.
 */
import { endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { InstanceReport, PromiseTerms } from "../../../model/cohort/promise.ts";
import { socketDirectoryInside, socketName } from "../../../model/permissions/program.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { needsImages } from "../../../model/deployment/template.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import type { ProgramReplica } from "../../../model/permissions/caller.ts";

export interface SocketServer {
  /**
   * Opens the socket. Once the socket accepts connections, resolves with the host directory that contains it.
   * Idempotent.
   */
  open(id: string, replica: ProgramReplica): Promise<string>;
  /** Closes the socket and all its connections, and removes its directory. */
  end(id: string): void;
  /** Removes the sockets that an earlier agent run left behind, except for the given IDs. */
  keepOnly(ids: readonly string[]): void;
}

export interface ProgramsApi {
  /** Sets the socket server, and resolves once the sockets of existing replicas have been reopened. */
  serveWith(server: SocketServer): Promise<void>;
}

interface Held {
  readonly terms: PromiseTerms;
  readonly report: InstanceReport;
}

export interface ApiSocketsPorts {
  /** Returns the entries of the promise table, once it has been loaded. */
  readonly all: () => Promise<readonly Held[]>;
  readonly get: (promise: PromiseId) => Held | undefined;
}

export class ApiSockets implements ProgramsApi {
  readonly #ports: ApiSocketsPorts;
  readonly #served = Promise.withResolvers<void>();
  readonly #open = new Map<PromiseId, string>();
  #server: SocketServer | undefined;

  /**
   * `awaitsEdge` is true if an API server will call `serveWith` after the agent has started. Without an API
   * server, as in the simulator, replicas run without a socket.
   */
  constructor(ports: ApiSocketsPorts, awaitsEdge: boolean) {
    this.#ports = ports;
    if (!awaitsEdge) this.#served.resolve();
  }

  async serveWith(server: SocketServer): Promise<void> {
    const held = (await this.#ports.all()).filter(
      (one) => one.terms.template.api !== undefined && isAlive(one),
    );
    server.keepOnly(held.map(({ terms }) => endpointIdOf(terms)));
    this.#server = server;
    this.#served.resolve();
    // Failures are ignored here: the socket server logs them, and the replica's next start tries again.
    await Promise.allSettled(held.map(({ terms }) => this.open(terms)));
  }

  /** Opens the replica's socket and returns its directory, or undefined if the replica gets no socket. */
  async open(terms: PromiseTerms): Promise<string | undefined> {
    const { api } = terms.template;
    if (api === undefined) return undefined;
    await this.#served.promise;
    if (this.#server === undefined || !isAlive(this.#ports.get(terms.id))) return undefined;
    const id = endpointIdOf(terms);
    this.#open.set(terms.id, id);
    return this.#server.open(id, { deployment: deploymentName(terms), replica: terms.replica, api });
  }

  promiseTableChanged(): void {
    for (const [promise, id] of this.#open) {
      if (isAlive(this.#ports.get(promise))) continue;
      this.#open.delete(promise);
      this.#server?.end(id);
    }
  }
}

/**
 * Returns whether the replica should have a socket. A stopping replica keeps its socket, because it may still
 * need to save its state.
 */
function isAlive(held: Held | undefined): boolean {
  return held !== undefined && held.report.phase !== "stopped";
}

/**
 * Adds the API socket to a container spec. The directory is mounted instead of the socket file, because a
 * restarted agent creates a new socket file. A replica that runs as a host process needs no mount, and gets
 * the socket's host path.
 */
export function withApiSocket(
  spec: ContainerSpec,
  terms: PromiseTerms,
  {
    directory,
    declared,
  }: { readonly directory: string; readonly declared: Readonly<Record<string, string>> },
): ContainerSpec {
  const hasRootFs = needsImages(terms.template);
  const variables = Object.entries({
    MUSTER_SOCKET: `${hasRootFs ? socketDirectoryInside : directory}/${socketName}`,
    MUSTER_NAMESPACE: terms.namespace,
  }).filter(([name]) => !Object.hasOwn(declared, name));
  const env = [
    ...spec.env.filter((line) => !variables.some(([name]) => line.startsWith(`${name}=`))),
    ...variables.map(([name, value]) => `${name}=${value}`),
  ];
  if (!hasRootFs) return { ...spec, env };
  const mount = { kind: "bind", source: directory, target: socketDirectoryInside, readOnly: true } as const;
  return { ...spec, env, mounts: [...(spec.mounts ?? []), mount], opensSockets: true };
}
