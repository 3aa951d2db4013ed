/**
 * Who has which block and key, on disk for the next agent: it knows all its peers from the first moment, and also while a machine of an earlier
 * release is in the fleet, when nobody tells its block.
 */
import * as v from "valibot";
import type { NodeId } from "../../model/ids.ts";
import { blockSchema, wireguardSchema } from "../../wire/membership.ts";
import { idSchema } from "../../wire/scalars.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";

const recordSchema = v.array(
  v.union([v.tuple([idSchema, blockSchema, wireguardSchema]), v.tuple([idSchema, blockSchema])]),
);
/** While a fleet comes together there is news all the time. */
const writePauseMs = 5_000;

/** What a node tells of its place in the network. */
export interface ToldPlace {
  readonly block: number;
  /** None where it does not encrypt. */
  readonly key?: string;
}

export type Blocks = ReadonlyMap<NodeId, ToldPlace>;

export class KnownBlocks {
  readonly #record: Remembered<v.InferOutput<typeof recordSchema>>;

  constructor(ports: RememberedPorts) {
    this.#record = new Remembered(ports, {
      key: "known-blocks",
      schema: recordSchema,
      subject: "the blocks of other nodes",
      pauseMs: writePauseMs,
    });
  }

  async read(): Promise<Blocks> {
    const known = (await this.#record.read()) ?? [];
    return new Map(
      known.map(([id, block, key]) => [id, key === undefined ? { block } : { block, key }] as const),
    );
  }

  /** `blocks` is read when it is written, a while later. */
  write(blocks: Blocks): void {
    this.#record.note(() => recordOf(blocks));
  }

  close(): void {
    this.#record.close();
  }
}

function recordOf(blocks: Blocks): v.InferInput<typeof recordSchema> {
  return [...blocks].map(([id, { block, key }]) => (key === undefined ? [id, block] : [id, block, key]));
}
