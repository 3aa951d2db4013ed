/** The text of an effect in a simulation's trace. */
import type { SupervisorEffect } from "../protocol.ts";

export function describe(effect: SupervisorEffect): string {
  switch (effect.kind) {
    case "step":
      return `step ${effect.step} ${effect.container?.template.name ?? ""} ${effect.container?.id ?? effect.endpointId}`;
    case "mounts":
      return `${effect.action} ${effect.terms.id}`;
    case "probe":
      return `probe ${effect.purpose} ${effect.containerId}`;
    case "persist":
      return `persist ${effect.records.map((one) => (one.kind === "promise" ? `${one.terms.id} ${one.phase} ${one.seq}` : one.promise)).join(", ")}`;
    case "report":
      return `report ${effect.report.promise} ${effect.report.seq} ${effect.report.phase} ${effect.report.message ?? ""}`;
    default:
      return JSON.stringify(effect);
  }
}
