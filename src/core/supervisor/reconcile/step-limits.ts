/** The concurrency limits of the supervisor's steps. Each class of steps ("lane") has its own limit. */
import type { DeploymentId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { Lane, StepInFlight } from "../containers/part.ts";
import type { SupervisorOptions } from "../options.ts";

export class StepLimits {
  readonly #options: SupervisorOptions;
  /** Oldest first. From `slowAt`, a step counts only against the limit of its own deployment. */
  readonly #steps = new Map<StepInFlight, { readonly deployment: DeploymentId; readonly slowAt: Instant }>();

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  /** Hooks have no limit, because one may wait for another. */
  begin(step: StepInFlight, deployment: DeploymentId, now: Instant): void {
    if (step.lane !== "hook") this.#steps.set(step, { deployment, slowAt: now + this.#options.slowStepMs });
  }

  end(step: StepInFlight): void {
    this.#steps.delete(step);
  }

  allows(lane: Lane, deployment: DeploymentId, now: Instant): boolean {
    const { stepsMax, startsMax } = this.#options;
    let [all, counted] = [0, 0];
    for (const [step, held] of this.#steps) {
      if (step.lane !== lane) continue;
      all++;
      if (now < held.slowAt || held.deployment === deployment) counted++;
    }
    if (lane === "image") return counted < stepsMax;
    // A VM's boot is slow because it needs the CPU.
    if (lane === "start vm" || lane.startsWith("stop")) return all < stepsMax;
    // All starts are slow on an overloaded machine, so slow starts need a limit too.
    return counted < startsMax && all < 2 * stepsMax;
  }

  /** Returns the time at which the next step becomes slow. */
  deadline(now: Instant): Instant | undefined {
    return this.#steps.values().find(({ slowAt }) => now < slowAt)?.slowAt;
  }
}
