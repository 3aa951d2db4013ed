/**
 * The interface that each kind of declaration implements. A kind receives all declarations and picks its own,
 * because declarations often depend on each other.
 */
import type { Declaration, DeclarationKind } from "../model/deployment/declaration.ts";
import type { Outcome } from "../model/outcome.ts";
import type { FilePlace } from "../model/problems/problem.ts";
import type { MusterClient } from "../client/muster-client.ts";
import type { WaitOptions } from "../client/waiting/wait.ts";
import type { Fields } from "../manifest/manifest-text.ts";
import type { Fault, SourceDocument } from "../manifest/yaml/source.ts";
import type { Declared } from "./declared.ts";
import type { DeploymentChange } from "./deployments/plan.ts";
import type { DeploymentWrite } from "./deployments/writes.ts";
import type { SeveralWrites, Step } from "./batch-writes.ts";

export interface Key {
  readonly namespace: string;
  readonly name: string;
}

/** The planned change to one object. The union has one member per kind. */
export type Change = DeploymentChange;

/** A write that the fleet has accepted. The union has one member per kind. */
export type Write = DeploymentWrite;

/** The state that a write has reached. `accepted` means that the caller did not wait any further. */
export type Reached = "accepted" | "running" | "completed" | "gone";

/** Resolves with whether the deployments of these writes are running. May wait until they are. */
export type AreRunning = (writes: readonly Write[]) => Promise<boolean>;

export interface ApplyOptions {
  /** Deletes orphaned deployments once all declared ones are running. */
  readonly prune?: boolean;
  /** Replaces the wait before pruning. The caller then reports why nothing was pruned. */
  readonly areRunning?: AreRunning;
  /** Pulls the images that the tags currently point to. */
  readonly pull?: "always";
}

export interface Plan {
  readonly changes: readonly Change[];
  /** Orphaned deployments that would not be deleted. */
  readonly left: readonly Key[];
  /** Errors that would prevent the whole apply. */
  readonly refusals: readonly Error[];
}

/** The writes that one kind must perform for an apply, before any has started. */
export interface Work {
  /** Errors that prevent all writes, because a quota would stop the steps halfway. */
  readonly refusals: readonly Error[];
  /** The steps in execution order. */
  readonly steps: readonly Step[];
  /** The order in which to report the writes, if it differs from the execution order. */
  readonly reportOrder?: readonly Key[];
  /** Makes the writes that must follow all steps. Returns `written` with their results. */
  finish(written: SeveralWrites): Promise<SeveralWrites>;
  readonly left: readonly Key[];
  /**
   * Replaces the orphans that block a declaration. Then deletes the other orphans if `areRunning` returns
   * true for the writes of this call.
   */
  prune(areRunning: AreRunning): Promise<SeveralWrites>;
  /** Errors for the declarations that stay blocked if nothing is pruned. */
  readonly heldUp: readonly Error[];
}

export interface Kind<K extends DeclarationKind> {
  readonly name: K;

  /** Top-level keys that identify this kind. A document belongs to the first kind whose keys it all has. */
  readonly identifyingKeys: readonly string[];
  /** Parses a document. `namespace` is the default if the document does not set one. */
  read(document: SourceDocument, namespace: string): Outcome<Declaration, readonly Fault[]>;
  /**
   * Returns errors between declarations that are each valid alone. `placeOf` locates a field of a declaration
   * of this kind.
   */
  faults(all: readonly Declaration[], placeOf: (name: string, field: string) => FilePlace): readonly Fault[];
  /** Converts a declaration back to a manifest. */
  manifest(declaration: Extract<Declaration, { kind: K }>): Fields;

  /** Computes the changes without writing anything. */
  plan(client: MusterClient, declared: Declared, options: ApplyOptions): Promise<Plan>;
  /** Prepares the writes without performing them. */
  work(client: MusterClient, declared: Declared, options: ApplyOptions): Promise<Work>;
  /** Returns a function that waits for the write. Calling it again detects failures since the last call. */
  wait(client: MusterClient, write: Extract<Write, { kind: K }>): (options: WaitOptions) => Promise<Reached>;

  /** Formats the text after the name in a plan: `create, 2 replicas of web:1`. */
  formatChange(change: Extract<Change, { kind: K }>): string;
  /** Formats the text after the name once it is applied: `running, 2 replicas`. */
  formatWrite(write: Extract<Write, { kind: K }>, reached: Reached): string;
}
