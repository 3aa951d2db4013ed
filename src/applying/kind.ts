/**
 * What applying asks of each kind of declaration. A kind is handed all that is declared, and takes what is its own:
 * declarations of one kind often concern each other.
 */
import type { Declaration, DeclarationKind } from "../model/declaration.ts";
import type { Outcome } from "../model/outcome.ts";
import type { FilePlace } from "../model/problem.ts";
import type { MusterClient } from "../client/muster-client.ts";
import type { WaitOptions } from "../client/waiting/wait.ts";
import type { Fields } from "../manifest/manifest-text.ts";
import type { Fault, SourceDocument } from "../manifest/source.ts";
import type { Declared } from "./declared.ts";
import type { DeploymentChange } from "./deployments/plan.ts";
import type { DeploymentWrite } from "./deployments/writes.ts";
import type { SeveralWrites, Step } from "./several-writes.ts";

export interface Key {
  readonly namespace: string;
  readonly name: string;
}

/** What applying would do to one thing; a member for each kind. */
export type Change = DeploymentChange;

/** A request that the fleet has accepted; a member for each kind. */
export type Write = DeploymentWrite;

/** How far a write has come. `accepted`: nobody has waited for more. */
export type Reached = "accepted" | "running" | "completed" | "gone";

/** Resolves with whether the deployments of these writes run. It may wait for that. */
export type AreRunning = (writes: readonly Write[]) => Promise<boolean>;

export interface ApplyOptions {
  /** Deletes what is left over, once all that is declared runs. */
  readonly prune?: boolean;
  /** Replaces the wait before pruning. The caller then reports why nothing was pruned. */
  readonly areRunning?: AreRunning;
  /** Brings the images that the tags mean now. */
  readonly pull?: "always";
}

export interface Plan {
  readonly changes: readonly Change[];
  /** Left over, and would stay. */
  readonly left: readonly Key[];
  /** Why applying would change nothing at all. */
  readonly refusals: readonly Error[];
}

/** What a kind has to do for one apply. Nothing of it has begun. */
export interface Work {
  /** Why nothing at all is to be written: a quota would stop the steps half-way. */
  readonly refusals: readonly Error[];
  /** In their order. */
  readonly steps: readonly Step[];
  /** The order in which their writes are told, where that is another one. */
  readonly told?: readonly Key[];
  /** Makes the writes that must follow all steps. Returns `written` with their results. */
  finish(written: SeveralWrites): Promise<SeveralWrites>;
  readonly left: readonly Key[];
  /** Replaces what is left over and in the way of a declaration. Deletes the rest if `areRunning` agrees, which gets the writes of this call. */
  prune(areRunning: AreRunning): Promise<SeveralWrites>;
  /** Why the rest cannot be declared, where nothing is pruned. */
  readonly heldUp: readonly Error[];
}

export interface Kind<K extends DeclarationKind> {
  readonly name: K;

  /** A document is of the first kind whose marks all stand at its top. */
  readonly marks: readonly string[];
  /** `namespace` is that of a document that names none. */
  read(document: SourceDocument, namespace: string): Outcome<Declaration, readonly Fault[]>;
  /** What is wrong between declarations that are each right. `placeOf` finds a field of one of this kind. */
  faults(all: readonly Declaration[], placeOf: (name: string, field: string) => FilePlace): readonly Fault[];
  /** A document that declares the same. */
  manifest(declaration: Extract<Declaration, { kind: K }>): Fields;

  /** Only reads. */
  plan(client: MusterClient, declared: Declared, options: ApplyOptions): Promise<Plan>;
  /** Only reads. */
  work(client: MusterClient, declared: Declared, options: ApplyOptions): Promise<Work>;
  /** The wait may be taken up again, and then sees what has failed meanwhile. */
  wait(client: MusterClient, write: Extract<Write, { kind: K }>): (options: WaitOptions) => Promise<Reached>;

  /** What stands behind the name in a plan: `create, 2 replicas of web:1`. */
  changeWords(change: Extract<Change, { kind: K }>): string;
  /** What stands behind the name once it is declared: `running, 2 replicas`. */
  writeWords(write: Extract<Write, { kind: K }>, reached: Reached): string;
}
