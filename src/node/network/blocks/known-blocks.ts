/**
 * Persists each node's address block and WireGuard key, so that a restarted agent knows all its peers
 * immediately instead of waiting for gossip.
 */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import { blockSchema, wireguardSchema } from "../../../wire/membership/messages.ts";
import { idSchema } from "../../../wire/schemas/scalars.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

const recordSchema = v.array(
  v.union([v.tuple([idSchema, blockSchema, wireguardSchema]), v.tuple([idSchema, blockSchema])]),
);
/** Minimum interval between writes, because blocks change constantly while a fleet is forming. */
const writeIntervalMs = 5_000;

/** A node's gossiped network identity. */
export interface GossipedBlock {
  readonly block: number;
  /** The WireGuard public key. Absent if the node does not encrypt. */
  readonly key?: string;
}

export type Blocks = ReadonlyMap<NodeId, GossipedBlock>;

export class KnownBlocks {
  readonly #record: PersistedRecord<v.InferOutput<typeof recordSchema>>;

  constructor(ports: PersistedRecordPorts) {
    this.#record = new PersistedRecord(ports, {
      key: "known-blocks",
      schema: recordSchema,
      subject: "the address blocks of other nodes",
      pauseMs: writeIntervalMs,
    });
  }

  async read(): Promise<Blocks> {
    const known = (await this.#record.read()) ?? [];
    return new Map(
      known.map(([id, block, key]) => [id, key === undefined ? { block } : { block, key }] as const),
    );
  }

  /** Schedules a write. `blocks` is read at the time of the write, not now. */
  write(blocks: Blocks): void {
    this.#record.saveInBackground(() => recordOf(blocks));
  }

  close(): void {
    this.#record.close();
  }
}

function recordOf(blocks: Blocks): v.InferInput<typeof recordSchema> {
  return [...blocks].map(([id, { block, key }]) => (key === undefined ? [id, block] : [id, block, key]));
}
