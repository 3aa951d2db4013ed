/**
 * This node's addresses and routes in the overlay network. They are stored on disk, so that a restarted agent
 * keeps them in effect until it has rejoined the overlay.
 */
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import * as v from "valibot";
import { writeIfChanged } from "../../../linux/files.ts";

const schema = v.object({
  /** The IPv4 block of the node's replicas, such as `10.208.4.0/23`. */
  block: v.string(),
  /** The host's addresses, as seen by replicas on all nodes. */
  machine: v.object({ ipv4: v.string(), ipv6: v.string() }),
  /** Networks that the host routes through the fabric, in addition to the addresses of local replicas. */
  networks: v.array(v.string()),
});

export type OverlayAddresses = v.InferOutput<typeof schema>;

export class OverlayAddressesFile {
  readonly #path: string;
  #place: OverlayAddresses | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /** Undefined while the node is not part of the overlay. */
  get place(): OverlayAddresses | undefined {
    return this.#place;
  }

  load(): void {
    try {
      this.#place = v.parse(schema, JSON.parse(readFileSync(this.#path, "utf8")));
    } catch {
      // The file is missing or corrupt. Only a power failure corrupts it, and that erases the kernel state
      // too.
      this.#place = undefined;
    }
  }

  set(place: OverlayAddresses | undefined): void {
    this.#place = place;
    if (place === undefined) return rmSync(this.#path, { force: true });
    mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 });
    writeIfChanged(this.#path, JSON.stringify(place));
  }
}
