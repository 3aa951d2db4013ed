/** The one value in the program's store: its memory, and what people are shown. */
import * as v from "valibot";
import { formatAge } from "../../format/duration.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Instance } from "../shipped.ts";

export const statusKey = "status";

const statusSchema = v.object({
  /** The head of the branch when it was last seen. */
  commit: v.optional(v.object({ id: v.string(), subject: v.string(), seenMs: v.number() })),
  /** `refused`: nothing of the commit was declared. `partly`: see `faults` and `failed`. */
  outcome: v.optional(v.picklist(["applying", "applied", "partly", "refused"])),
  faults: v.array(v.string()),
  failed: v.array(v.object({ name: v.string(), version: v.string(), cause: v.string() })),
  /** Of `partly`: nothing was refused, and pruning waits for deployments to run. */
  isOnlyWaiting: v.optional(v.boolean()),
  /** Remarks on the commit's files, which do not keep it from being applied. */
  notes: v.optional(v.array(v.string()), []),
  /** The newest last. */
  putBack: v.array(v.object({ atMs: v.number(), what: v.string() })),
  /** Why the last look at the repository or the fleet came to nothing. */
  trouble: v.optional(v.object({ sinceMs: v.number(), why: v.string(), isOfFetch: v.optional(v.boolean()) })),
  /** The repository, branch and path of the deployments that it owns. */
  source: v.optional(v.string()),
  /** The version of the pause that the add-on has confirmed: see pause.ts. */
  pauseVersion: v.optional(v.number()),
});

export type Status = v.InferOutput<typeof statusSchema>;

export async function readStatus(client: MusterClient, self: Instance, stale: boolean) {
  const stored = await client.stores.get(self, statusKey, { stale });
  const text = new TextDecoder().decode(stored?.bytes);
  // A value that somebody has overwritten is as good as none: the fleet is compared with the commit anyway.
  const read = v.safeParse(v.pipe(v.string(), v.parseJson(), statusSchema), text);
  const status: Status = read.success ? read.output : { faults: [], failed: [], notes: [], putBack: [] };
  return { status, version: stored?.version };
}

/** Returns the GitOps add-on that owns `view`, from the deployments of its namespace. */
export function managerOf(view: DeploymentView, all: readonly DeploymentView[]): DeploymentView | undefined {
  const owner = all.find(({ name }) => name === view.spec.application && name !== view.name);
  return owner?.status === "active" &&
    owner.spec.template.api !== undefined &&
    owner.spec.template.labels["muster.program"] === "gitops"
    ? owner
    : undefined;
}

const outcomeWords = {
  applying: "is being applied",
  applied: "is applied",
  partly: "is applied in part",
  refused: "is refused, and has changed nothing",
} as const;

/** With `nowMs` they say how long ago. */
export function statusLines(
  { commit, outcome, faults, failed, notes, putBack, trouble }: Status,
  nowMs?: number,
): readonly string[] {
  const ago = (words: string, ms: number): string =>
    nowMs === undefined ? "" : ` (${words}${formatAge(nowMs - ms)} ago)`;
  return [
    ...(commit && outcome
      ? [
          `commit ${commit.id.slice(0, 12)} "${commit.subject}"${ago("seen ", commit.seenMs)} ${outcomeWords[outcome]}`,
        ]
      : []),
    ...faults.map((fault) => `  ${fault}`),
    ...failed.map(({ name, cause }) => `  ${name} has failed, and this version is not tried again: ${cause}`),
    ...notes.map((note) => `note: ${note}`),
    ...putBack.map(({ atMs, what }) => `put back${ago("", atMs)}: ${what}`),
    ...(trouble ? [`stands still${ago("began ", trouble.sinceMs)}: ${trouble.why}`] : []),
  ];
}
