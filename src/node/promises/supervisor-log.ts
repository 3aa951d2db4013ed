/** Writes supervisor events to the node's log. */
import type { StepName, SupervisorEvent } from "../../core/supervisor/protocol.ts";
import type { Logger } from "../../ports/logger.ts";

const stepFailures: Readonly<Record<StepName, string>> = {
  "ensure-image": "image pull failed",
  attach: "failed to set up a replica's network",
  create: "failed to create a container",
  start: "failed to start a container",
  "post-start": "postStart hook failed",
  "pre-stop": "preStop hook failed",
  stop: "failed to stop a container",
  kill: "failed to kill a container",
  remove: "failed to remove a container",
  detach: "failed to remove a replica's network",
};

/** The errors of these steps may quote a hook's output, or a command with expanded variables. */
const mayQuoteSecrets: ReadonlySet<StepName> = new Set(["post-start", "pre-stop", "create", "start"]);

const lifecycleMessages = {
  admitted: "replica admitted",
  adopted: "replica adopted after agent restart",
  forgotten: "replica removed",
  vanished: "a container that should be running is missing or stopped",
} as const;

export function logSupervisor(logger: Logger, event: SupervisorEvent): void {
  switch (event.name) {
    case "step-failed": {
      const { name: _, message, ...fields } = event;
      logger.warn(
        stepFailures[event.step],
        mayQuoteSecrets.has(event.step) ? fields : { ...fields, error: message },
      );
      return;
    }
    case "container-ended": {
      const { name: _, ...fields } = event;
      logger.info("container exited", fields);
      return;
    }
    case "readiness": {
      const { name: _, ...fields } = event;
      logger.info("replica readiness changed", fields);
      return;
    }
    case "ending": {
      const { name: _, ...fields } = event;
      logger.warn("stopping a container", fields);
      return;
    }
    case "mount-failed":
      logger.warn(`failed to ${event.step} a replica's volumes`, {
        promise: event.promise,
        error: event.message,
      });
      return;
    case "run-failed":
      return;
    case "gave-up":
      logger.warn("cannot run the replica on this node; asking the deployment's leader to reschedule it", {
        promise: event.promise,
        reason: event.reason,
      });
      return;
    case "releasing":
      logger.info("stopping replica", { promise: event.promise, reason: event.reason });
      return;
    case "sweep-failed":
      logger.warn("failed to remove an orphaned container or endpoint", {
        what: event.target.what,
        id: event.target.id,
        error: event.message,
      });
      return;
    case "phase":
      logger.info("replica phase changed", {
        promise: event.report.promise,
        phase: event.report.phase,
        restarts: event.report.restarts,
        ...(event.report.sleep === undefined ? {} : { sleep: event.report.sleep }),
      });
      return;
    case "sweeping":
      logger.info("removing an orphaned container or endpoint", {
        what: event.target.what,
        id: event.target.id,
      });
      return;
    default:
      logger.info(lifecycleMessages[event.name], { promise: event.promise });
  }
}
