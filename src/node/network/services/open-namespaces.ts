/**
 * Sends the namespaces' network IDs and the list of open namespaces to the overlay, whenever they change.
 * Replicas in open namespaces may all reach each other.
 */
import type { Overlay } from "../../../ports/overlay.ts";
import type { Namespaces } from "../../fleet/namespaces.ts";

export interface OpenNamespacesPorts {
  readonly overlay: Pick<Overlay, "setNetworkIds" | "setOpenNamespaces">;
  readonly namespaces: Pick<Namespaces, "networkIds" | "open">;
}

export class OpenNamespaces {
  readonly #ports: OpenNamespacesPorts;
  #synced: string | undefined;
  #syncedIds: ReadonlyMap<string, number> | undefined;

  constructor(ports: OpenNamespacesPorts) {
    this.#ports = ports;
  }

  async sync(): Promise<void> {
    const { networkIds } = this.#ports.namespaces;
    if (networkIds !== this.#syncedIds) await this.#ports.overlay.setNetworkIds(networkIds);
    this.#syncedIds = networkIds;
    const open = this.#ports.namespaces.open;
    const text = open?.join();
    if (open === undefined || text === this.#synced) return;
    await this.#ports.overlay.setOpenNamespaces(open);
    this.#synced = text;
  }
}

/**
 * Returns whether replicas of the two namespaces can reach each other on all ports, regardless of `allow`.
 */
export function areMutuallyOpen(one: string, other: string, open: readonly string[] = []): boolean {
  return one === other || [one, other].every((namespace) => open.includes(namespace));
}
