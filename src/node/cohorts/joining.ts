/** The driver of `VoterMachine`, which takes this node through the steps of joining a cohort. */
import { VoterMachine, type VoterEffect, type VoterInput } from "../../core/bootstrap/voter.ts";
import type { GroupId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { CohortMember } from "./cohort-member.ts";

export interface JoiningPorts {
  readonly clock: Clock;
  readonly make: (isToLead: boolean) => Promise<CohortMember>;
  readonly forget: () => Promise<void>;
}

export class Joining {
  readonly #ports: JoiningPorts;
  readonly #group: GroupId;
  readonly #machine: VoterMachine;
  readonly #acknowledged = Promise.withResolvers<void>();
  readonly #created = Promise.withResolvers<CohortMember>();
  #cancelTimer: (() => void) | undefined;

  constructor(ports: JoiningPorts, { group, isBootstrapping }: { group: GroupId; isBootstrapping: boolean }) {
    this.#ports = ports;
    this.#group = group;
    this.#machine = new VoterMachine({ isBootstrapping });
    // Avoid unhandled rejections: not every caller awaits both promises.
    this.#created.promise.catch(() => undefined);
    this.#acknowledged.promise.catch(() => undefined);
  }

  /**
   * Resolves once this node's cohort member is on disk. If the bootstrap is cancelled, rejects after the
   * member's data has been deleted.
   */
  get acknowledged(): Promise<void> {
    return this.#acknowledged.promise;
  }

  get created(): Promise<CohortMember> {
    return this.#created.promise;
  }

  feed(input: VoterInput): void {
    const { clock } = this.#ports;
    for (const effect of this.#machine.step(input, clock.now())) this.#runEffect(effect);
    this.#cancelTimer?.();
    const deadline = this.#machine.deadline();
    this.#cancelTimer =
      deadline === undefined ? undefined : clock.at(deadline, () => this.feed({ kind: "timeout" }));
  }

  #runEffect(effect: VoterEffect): void {
    if (effect.kind === "acknowledge") this.#acknowledged.resolve();
    else if (effect.kind === "make") this.#created.resolve(this.#ports.make(effect.isToLead));
    else {
      const end = this.#ports.forget().then(() => {
        throw new Error(
          `the creation of a deployment or store was cancelled before this node joined its Raft group (${this.#group})`,
        );
      });
      this.#acknowledged.resolve(end);
      this.#created.resolve(end);
    }
  }
}
