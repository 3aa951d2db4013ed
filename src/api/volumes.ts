/** The API for volumes, and for moving them between nodes. */
import type { NodeId } from "../model/ids.ts";
import type { MoveRequest, MovesView, MoveView } from "../model/move.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { Confinement } from "../model/rights/confinement.ts";
import type { VolumesView, VolumeView } from "../model/views.ts";

/** Rejects with ProblemError throughout. */
export interface VolumesApi {
  /** Of this node. */
  list(): Promise<readonly VolumeView[]>;
  /** Of every node that answers. */
  listAll(): Promise<VolumesView>;
  /** One of this node, with all that it holds. Refuses with `conflict` what a replica of this node uses. */
  remove(key: VolumeKey, volume: string): Promise<void>;
  /** The copies of it that moves have left on this node, and never the volume itself. */
  removeOld(key: VolumeKey, volume: string): Promise<void>;
}

/** A deployment's, or without a name the volumes that a namespace shares. */
export interface VolumeKey {
  readonly namespace: string;
  readonly name?: string;
}

export interface Asker extends Confinement {
  /** The caller's name, for the history. */
  readonly by?: string;
}

export interface MovesApi {
  /** Answers when a target has agreed. A request for data that is moving there already gets that move. */
  begin(request: MoveRequest, asker: Asker): Promise<Outcome<MoveView, Problem>>;
  /** Those that go on, and the last ones that are over; `from` is the id of the only node to ask. */
  list(from?: NodeId): Promise<MovesView>;
  /** Refuses with `conflict` when it is too late. */
  cancel(
    move: { readonly from: NodeId; readonly id: string },
    asker: Asker,
  ): Promise<Outcome<MoveView, Problem>>;
}
