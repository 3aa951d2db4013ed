/** Writes supervisor events to the node's log. */
import type { SupervisorEvent } from "../../core/supervisor/protocol.ts";
import type { Logger } from "../../ports/logger.ts";

export function logSupervisor(logger: Logger, event: SupervisorEvent): void {
  switch (event.name) {
    case "step-failed": {
      const { name: _, ...fields } = event;
      logger.warn("step failed", fields);
      return;
    }
    case "container-ended": {
      const { name: _, ...fields } = event;
      logger.info("container exited", fields);
      return;
    }
    case "readiness": {
      const { name: _, ...fields } = event;
      logger.info("readiness changed", fields);
      return;
    }
    case "ending": {
      const { name: _, ...fields } = event;
      logger.warn("stopping a container", fields);
      return;
    }
    case "run-failed":
      return;
    case "gave-up":
      logger.warn("cannot run the replica; returning it to its cohort", {
        promise: event.promise,
        reason: event.reason,
      });
      return;
    case "releasing":
      logger.info("releasing", { promise: event.promise, reason: event.reason });
      return;
    case "sweep-failed":
      logger.warn("sweep failed", { what: event.target.what, id: event.target.id, message: event.message });
      return;
    case "phase":
      logger.info("instance changed", {
        promise: event.report.promise,
        phase: event.report.phase,
        restarts: event.report.restarts,
      });
      return;
    case "sweeping":
      logger.info("removing an orphaned container or endpoint", {
        what: event.target.what,
        id: event.target.id,
      });
      return;
    default:
      logger.info(event.name, { promise: event.promise });
  }
}
