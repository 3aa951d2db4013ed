/** The status of a node, as lists and dashboards show it. */
import type { NodeView } from "../model/views.ts";

export function formatNodeStatus({
  status,
  condition,
  isShuttingDown,
  isRestarting,
  isOff,
}: NodeView): string {
  if (isOff === true && status === "dead") return "off";
  if (isRestarting === true) return "restarting";
  if (isShuttingDown !== true || status === "left") return condition ?? status;
  return status === "dead" ? "shut down" : "shutting down";
}
