/** Keeps the ages of finished job runs across restarts, so that `expireAfter` may be longer than any uptime. */
import { keyOfMoment } from "../../core/cohort/jobs/run-timers.ts";
import { timeoutsOf } from "../../core/cohort/jobs/timeouts.ts";
import { Ages } from "../turn/ages.ts";
import type { PersistedRecordPorts } from "../turn/persisted-record.ts";
import type { CohortMember } from "./cohort-member.ts";

export interface RunAgesPorts extends PersistedRecordPorts {
  readonly cohorts: () => readonly CohortMember[];
}

/** Also the time that members have after a restart to apply their logs. */
const intervalMs = 30_000;

export class RunAges {
  readonly #ports: RunAgesPorts;
  readonly #ages: Ages;
  #cancel: (() => void) | undefined;

  constructor(ports: RunAgesPorts) {
    this.#ports = ports;
    this.#ages = new Ages(ports, "job-runs");
  }

  start(): void {
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + intervalMs, () => {
      this.start();
      void this.#measure();
    });
  }

  close(): void {
    this.#cancel?.();
  }

  async #measure(): Promise<void> {
    const all = this.#ports.cohorts().flatMap((member) =>
      (member.state?.job === undefined ? [] : timeoutsOf(member.state)).map(({ from }) => {
        const moment = keyOfMoment(from);
        return { member, moment, key: `${member.record.deployment}/${moment}` };
      }),
    );
    const ages = await this.#ages.of(all, ({ key }) => ({ key }));
    const aged = all.map((one, at) => ({ ...one, ageMs: ages[at] ?? 0 }));
    for (const [member, own] of Map.groupBy(aged, (one) => one.member))
      member.feed({ kind: "run-ages", ages: new Map(own.map(({ moment, ageMs }) => [moment, ageMs])) });
  }
}
