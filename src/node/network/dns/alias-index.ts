/** The lookup of aliases with a partial view, in which no leader announces them to all nodes. */
import type { IndexEntry } from "../../../core/directory/kinds/deployment-index.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import { aliasIndexOf, indexPollMs } from "../../endpoints/index-writer.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import { withTimeout } from "../../turn/with-timeout.ts";
import type { ResolvedDeployments } from "./resolved-deployments.ts";

const readTimeoutMs = 1_000;
const watchedMax = 4_096;

export interface AliasIndexPorts {
  readonly clock: Clock;
  readonly directory: Pick<Directory, "get">;
  readonly endpointsDriver: Pick<EndpointsDriver, "current">;
  readonly resolved: Pick<ResolvedDeployments, "request" | "all">;
  readonly hasReplicas: () => boolean;
}

export class AliasIndex {
  readonly #ports: AliasIndexPorts;
  /** The reads since the last poll, by namespace. */
  readonly #reads = new Map<string, Promise<{ readonly entries: readonly IndexEntry[] }>>();
  /** The alias maps whose address a local client may have cached. */
  readonly #watched = new Map<string, readonly [namespace: string, alias: string]>();
  close = (): void => {};

  constructor(ports: AliasIndexPorts) {
    this.#ports = ports;
  }

  /** Returns the deployments with a matching alias. Rejects if the index cannot be read. */
  async find(namespace: string, matches: (alias: string) => boolean): Promise<readonly DeploymentId[]> {
    const { clock, directory } = this.#ports;
    const read =
      this.#reads.get(namespace) ??
      withTimeout(clock, readTimeoutMs, directory.get(aliasIndexOf(namespace)), () => new Error("timed out"));
    this.#reads.set(namespace, read);
    return (await read).entries.flatMap(({ id, names = [] }) => (names.some(matches) ? [id] : []));
  }

  /** Follows the deployments that join a watched alias, from now until `close`. */
  poll(): void {
    const { clock, endpointsDriver, resolved, hasReplicas } = this.#ports;
    this.close = clock.at(clock.now() + indexPollMs, () => this.poll());
    this.#reads.clear();
    if (!hasReplicas() || this.#watched.size > watchedMax) this.#watched.clear();
    for (const id of hasReplicas() ? resolved.all.keys() : []) {
      const { namespace = "", aliasMaps = [] } = endpointsDriver.current(id)?.endpoints ?? {};
      for (const { name } of aliasMaps) this.#watched.set(`${namespace}/${name}`, [namespace, name]);
    }
    for (const [namespace, alias] of this.#watched.values())
      this.find(namespace, (name) => name === alias)
        .then((ids) => ids.forEach((id) => resolved.request(id)))
        .catch(() => {});
  }
}
