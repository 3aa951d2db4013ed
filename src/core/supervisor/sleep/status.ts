/** The part of a replica's status report that describes its sleep. */
import type { SleepStatus } from "../../../model/deployment/sleep.ts";
import type { Instant } from "../../machine.ts";
import type { Instance, Sleep } from "../promises/instance.ts";
import { wakingReportDelayMs } from "./stages.ts";
import { isStoppingForSleep, sleepPolicyOf } from "./state.ts";

/** Sets the sleep status for the next report, and drops the sleep state once a removed policy is undone. */
export function updateSleepStatus(instance: Instance, now: Instant, wallMs: number): void {
  const { sleep } = instance;
  if (sleep === undefined) return;
  const isClean = sleep.hold === "none" && sleep.freezer === "thawed" && sleep.inFlight === undefined;
  const isUndone =
    sleepPolicyOf(instance) === undefined &&
    isClean &&
    sleep.stage !== "waking" &&
    !isStoppingForSleep(instance);
  if (isUndone) instance.sleep = undefined;
  updateProblem(instance, wallMs);
  const { sleep: before, ...entry } = instance.entry;
  const status = isUndone ? undefined : statusOf(instance, sleep, before, now);
  if (status !== before) instance.entry = status === undefined ? entry : { ...entry, sleep: status };
}

function updateProblem(instance: Instance, wallMs: number): void {
  const { sleepProblem: before, ...entry } = instance.entry;
  const failure = instance.sleep?.failure;
  const message = failure && `scale to zero failed: ${failure.message}`;
  if (message === before?.message) return;
  const about = {
    id: "scale-to-zero",
    next: "fix the cause on the replica's machine, or change the field scale",
    sinceMs: before?.sinceMs ?? wallMs,
  };
  instance.entry = message === undefined ? entry : { ...entry, sleepProblem: { ...about, message } };
}

function statusOf(
  instance: Instance,
  { stage, since, inFlight, freezer }: Sleep,
  before: SleepStatus | undefined,
  now: Instant,
): SleepStatus | undefined {
  switch (stage) {
    case "starting":
      return undefined;
    case "awake":
      // The clients are let through first, and the report's disk write follows.
      return inFlight === "open-hold" && before !== "timed-out" ? before : undefined;
    case "waking":
      return before === "asleep" && now < (since ?? now) + wakingReportDelayMs ? before : stage;
    case "asleep": {
      // A freeze can fail, so the sleep is reported only afterwards.
      const isFreezing =
        sleepPolicyOf(instance)?.mode === "freeze" && (freezer === "thawed" || freezer === "unknown");
      return isFreezing ? before : stage;
    }
    case "timed-out":
      return stage;
  }
}
