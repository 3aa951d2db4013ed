/**
 * A cohort that goes on from what its voters have on disk, while others know more: it was founded anew while they were off, or their disks
 * were set back.
 *
 * R3  A steward that was elected over what an earlier life of its node had asks the guardians before it leads.
 * R6  Where they know a newer declaration of its own lineage, most voters were set back to older disks: it is declared again.
 * R8  Who knew more than most voters remember has their steward begin a new epoch, which is newer than all that anybody knew.
 */
import { lacksDeclared } from "../../../model/ancestry.ts";
import { isDescendant, type Charter } from "../../../model/charter.ts";
import { deploymentOf } from "../../../model/ids.ts";
import type { Desk } from "./desk.ts";
import type { FoundAnew } from "./found-anew.ts";
import type { Here, Member, RecoveryInput } from "./protocol.ts";
import { holdAfter, holds, lookAgainMaxMs, lookAgainMs, type Reunion } from "./reunion.ts";

type InputOf<Kind extends RecoveryInput["kind"]> = Extract<RecoveryInput, { readonly kind: Kind }>;

/** So long an elected steward looks for its fleet before it leads what it has. */
const settleMs = 2_000;

export class OldDisks {
  readonly #desk: Desk;
  readonly #foundAnew: FoundAnew;
  readonly #reunion: Reunion;

  constructor(parts: { readonly desk: Desk; readonly foundAnew: FoundAnew; readonly reunion: Reunion }) {
    this.#desk = parts.desk;
    this.#foundAnew = parts.foundAnew;
    this.#reunion = parts.reunion;
  }

  /** R3 */
  elected({ request, group, serial }: InputOf<"elected">): void {
    const answer = (mayLead: boolean): void => this.#desk.emit({ kind: "may-lead", request, mayLead });
    const ask = this.#desk.about(group, (error) => {
      this.#desk.tell({ kind: "failed", at: "confirming", group, error });
      answer(true);
    });
    ask({ kind: "meet-fleet", withinMs: settleMs }, () =>
      ask({ kind: "look-up", deployment: deploymentOf(group) }, ({ member }, { charter }) =>
        answer(member?.serial === serial && this.#mayLead(member, charter)),
      ),
    );
  }

  #mayLead(member: Member, living: Charter | undefined): boolean {
    const { charter, newest } = member;
    if (living === undefined) return true;
    if (living.group === charter.group && newest !== undefined && lacksDeclared(newest, living)) {
      this.#desk.tell({ kind: "reminded", charter: living });
      if (member.isSteward) this.#remind(member, living);
    }
    if (!isDescendant(living, charter.group)) return true;
    // What was to hold when its last steward was lost will hold now.
    if (newest !== undefined && holds(newest, living)) return true;
    this.#reunion.meet(charter.group, living);
    return false;
  }

  /** R6: for as long as the member leads. */
  #remind(member: Member, charter: Charter): void {
    const { group, version } = charter;
    const resume = (here: Here): void => {
      if (here.member?.serial === member.serial && here.member.isSteward) this.#remind(member, charter);
    };
    const again = (): void => this.#desk.after(lookAgainMs, () => ask({ kind: "look" }, resume));
    const ask = this.#desk.about(group, again);
    ask(
      { kind: "remind", charter, requestId: `remind/${group.slice(-12)}/${version}` },
      (_here, { reply }) => {
        if (reply === "forgotten") this.#foundAnew.forgotten(charter);
        if (reply !== "taken") again();
      },
    );
  }

  /** R8 */
  overruled(overruled: InputOf<"overruled">, pauseMs = lookAgainMs): void {
    const { cohort, epoch } = overruled;
    const again = (): void => {
      if (2 * pauseMs < lookAgainMaxMs)
        this.#desk.after(pauseMs, () => this.overruled(overruled, 2 * pauseMs));
    };
    const ask = this.#desk.about(cohort.group, again);
    ask({ kind: "ask-steward", of: cohort, ...newEpochAfter(epoch) }, (_here, { reply }) => {
      if (reply === "forgotten") this.#foundAnew.forgotten(cohort);
      if (reply !== "taken") again();
    });
  }

  /** R8 of who has no member. One that was deposed commits nothing; what is not heard is said again at the next look at leftovers. */
  outranked({ steward, cohort: { group, epoch } }: InputOf<"outranked">): void {
    this.#desk.emit({ kind: "tell-steward", steward, group, ...newEpochAfter(epoch) });
  }
}

function newEpochAfter(epoch: number) {
  return { requestId: `overruled/${epoch}`, change: holdAfter(epoch) };
}
