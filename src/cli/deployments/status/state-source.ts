/** Formats the `source` line of `inspect` and `cohort show`: the node whose state the output reflects. */
import type { Freshness } from "../../../model/views.ts";

/** `steward` and `charter` are the API's names for the leader and the cohort record. */
export function formatSource({ source, index }: Freshness, nodeName: string): string {
  if (source === "charter") return `cohort record on ${nodeName}`;
  return `${source === "steward" ? "leader" : source} ${nodeName}, log index ${index}`;
}
