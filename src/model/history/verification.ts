/** The result of verifying a deployment's history. */
import type { DeploymentName } from "../ids.ts";
import type { Checkpoint } from "./chain.ts";

/** `damaged` and `unverified` fail a verification. The other kinds only inform. */
export const findingKinds = ["damaged", "unverified", "fork", "new-chain", "note"] as const;
export const verdicts = ["intact", "damaged", "unverified"] as const;

export interface Finding {
  readonly kind: (typeof findingKinds)[number];
  /** Never quotes an event, so that a viewer may read it. */
  readonly message: string;
  readonly nodeName?: string;
  /** The number of the event. */
  readonly number?: number;
}

export interface Verification {
  readonly deployment: DeploymentName;
  readonly verdict: (typeof verdicts)[number];
  /** The number of events in the longest copy, or of distinct events in a file. */
  readonly events: number;
  /** The names of the nodes whose histories were read. Empty for a file. */
  readonly nodes: readonly string[];
  /** The newest event. Present only if the history is intact, because only then is its hash worth keeping. */
  readonly head?: Checkpoint;
  readonly findings: readonly Finding[];
}

/** Maximum number of findings in one result. */
const findingsMax = 100;

export function verificationOf(
  checked: Pick<Verification, "deployment" | "events" | "nodes">,
  head: Checkpoint | undefined,
  all: readonly Finding[],
): Verification {
  const sorted = all.toSorted((a, b) => findingKinds.indexOf(a.kind) - findingKinds.indexOf(b.kind));
  const findings = sorted.slice(0, findingsMax);
  if (all.length > findingsMax)
    findings.push({ kind: "note", message: `${all.length - findingsMax} more findings are omitted` });
  const verdict = verdicts.find((one) => one === findings[0]?.kind) ?? "intact";
  const newest = verdict === "intact" &&
    head !== undefined && { head: { number: head.number, hash: head.hash } };
  return { ...checked, verdict, ...newest, findings };
}
