/** Text about a node's outages. */
import type { NodeView } from "../model/views.ts";
import { formatAge } from "./duration.ts";

/** Returns text such as `unreliable: 2 outages, rebooted 5m ago`, or "" for a node without outages. */
export function formatOutages({ outages, isUnreliable }: NodeView, nowMs: number): string {
  if (outages === undefined) return "";
  const { count, lastKind, lastMs } = outages;
  const last = `${lastKind === "reboot" ? "rebooted" : "unreachable"} ${formatAge(Math.max(0, nowMs - lastMs))} ago`;
  return `${isUnreliable === true ? "unreliable: " : ""}${count} ${count === 1 ? "outage" : "outages"}, ${last}`;
}
