/** What becomes of deployments when most voters of their cohorts are lost, and when these come back: founded anew, and reunited. */
import type { Members } from "../../core/cohort/messages.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import type { Charter } from "../../model/charter.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import type { CohortRef } from "../../model/promise.ts";
import type { WriteAnswer } from "../node-api.ts";
import { FoundAnew, type FoundAnewPorts } from "./found-anew.ts";
import type { Group } from "../cohorts/group.ts";
import { Reunion, type ReunionPorts } from "./reunion.ts";

export type RecoveryPorts = Omit<FoundAnewPorts & ReunionPorts, "forgotten">;

export class Recovery {
  readonly #reunion: Reunion;
  readonly #foundAnew: FoundAnew;
  readonly #isAutomatic: boolean;
  readonly #trying = new Set<GroupId>();

  /** `recoverAfterMs` undefined: nothing is founded anew, unless a person asks for it. */
  constructor(ports: RecoveryPorts, { recoverAfterMs }: { readonly recoverAfterMs: number | undefined }) {
    this.#reunion = new Reunion({ ...ports, forgotten: (charter) => this.forgotten(charter) });
    this.#isAutomatic = recoverAfterMs !== undefined;
    this.#foundAnew = new FoundAnew(ports, { waitMs: recoverAfterMs ?? 0 });
  }

  close(): void {
    this.#reunion.close();
    this.#foundAnew.close();
  }

  fleetChanged(fleet: Members): void {
    if (this.#isAutomatic) this.#foundAnew.fleetChanged(fleet);
  }

  /** Nobody leads the cohort: it is founded anew if so many voters have forgotten it that nobody can. */
  forgotten({ deployment, group }: Pick<Charter, "deployment" | "group">): void {
    if (!this.#isAutomatic || this.#trying.has(group)) return;
    this.#trying.add(group);
    void this.#foundAnew.try({ deployment, group }, true).finally(() => this.#trying.delete(group));
  }

  async byWord(charter: Charter, mayRunTwice: boolean): Promise<Outcome<WriteAnswer, Problem>> {
    return this.#foundAnew.byWord(charter, mayRunTwice);
  }

  /** False where nothing is to be brought together: whoever asks lets go of what is here. */
  meets(group: GroupId, holding: Charter): boolean {
    if (holding.group === group) return false;
    this.#reunion.meet(group, holding);
    return true;
  }

  overruled(known: CohortState): void {
    void this.#reunion.overruled(known);
  }

  /** A steward that knows less than this node has heard of its cohort: it was deposed, or most disks were set back. */
  outranked(steward: NodeId, cohort: CohortRef): void {
    void this.#reunion.outranked(steward, cohort);
  }

  /** False while the steward of the other half has not taken what this one led. */
  async rejoin(group: Group, holding: Charter): Promise<boolean> {
    return this.#reunion.rejoin(group, holding);
  }

  async mayLead(group: Group): Promise<boolean> {
    return this.#reunion.mayLead(group);
  }
}
