/** What a node has heard of the fleet's namespaces, on disk for the next agent. */
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { decodeAs, encode } from "../../wire/codec.ts";
import { knownNamespacesSchema } from "../../wire/directory.ts";
import { digestOfNamespaces, type KnownNamespaces } from "./old-forms/namespaces.ts";

const key = "known-namespaces";

export interface NamespaceMemoryPorts {
  readonly store: Pick<Store, "get" | "commit">;
  readonly logger: Logger;
}

export class NamespaceMemory {
  readonly #ports: NamespaceMemoryPorts;
  #written = "";

  constructor(ports: NamespaceMemoryPorts) {
    this.#ports = ports;
  }

  /** Undefined when no earlier agent knew any. */
  async read(): Promise<KnownNamespaces | undefined> {
    const { store, logger } = this.#ports;
    try {
      const value = await store.get("node", key);
      if (value === undefined) return undefined;
      const versions = decodeAs(knownNamespacesSchema, value);
      this.#written = digestOfNamespaces(versions);
      return versions;
    } catch (error) {
      logger.warn("the namespaces that this node knew cannot be read", { error: String(error) });
      return undefined;
    }
  }

  write(versions: KnownNamespaces): void {
    const { store, logger } = this.#ports;
    const before = this.#written;
    const digest = digestOfNamespaces(versions);
    if (digest === before) return;
    this.#written = digest;
    const value = encode(versions);
    store.commit([{ kind: "put", table: "node", key, value }]).catch((error: unknown) => {
      this.#written = before;
      logger.warn("the fleet's namespaces were not written down", { error: String(error) });
    });
  }
}
