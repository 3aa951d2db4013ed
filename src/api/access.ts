/** The API for access grants. */
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { AccessChange, Grant, WantedGrant } from "../model/rights/access.ts";

export interface AccessApi {
  /** By name, as the guardians and this node know them. */
  list(): Promise<readonly Grant[]>;
  /** Names that have no access any more, as this node knows them. */
  takenBack(): readonly string[];
  /** Replaces what the person had. `by` is the caller's name. */
  add(wanted: WantedGrant, options: { readonly by: string }): Promise<Outcome<AccessChange, Problem>>;
  remove(name: string): Promise<Outcome<AccessChange, Problem>>;
  /** What this node goes by, by name, without expired tokens. None after its start, until it has asked the others or found nobody to ask. */
  current(): readonly Grant[];
  /** False while `current` has none for that reason. */
  hasCaughtUp(): boolean;
  /** Called when `current` may have changed; a change is confirmed only after the listeners have returned. */
  listen(listener: () => void): void;
}
