/** Keeps a conflict open from the entry that discards a change until a user's next request for the deployment. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { specChecksumOf, type Conflict, type LostChange } from "../../../model/cohort/conflict.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { formatImages } from "../../../model/deployment/template.ts";
import { shortList } from "../../../model/short-list.ts";
import { containersOf } from "../../../model/storage/config.ts";
import { note, type Draft } from "../log/draft.ts";
import type { CohortState } from "../state.ts";

/** The history has the older ones. */
const openMax = 8;

/** Describes a spec for the cause `change-discarded`. */
export function formatSpecChange(spec: DeploymentSpec, settings: readonly string[] = []): Cause {
  return causeText("other-spec", {
    count: spec.replicas,
    replicas: spec.replicas === 1 ? "replica" : "replicas",
    spec: [formatImages(spec.template), ...settings].join(", "),
  });
}

/** Names what else distinguishes a discarded template with the same images. Never contains a variable's value. */
export function templateDifferences(
  kept: Draft,
  { spec, templateHash }: Pick<Draft, "spec" | "templateHash">,
): readonly string[] {
  const [own, other] = [kept.spec.template, spec.template];
  if (baseHash(templateHash) === baseHash(kept.templateHash) || formatImages(own) !== formatImages(other))
    return [];
  const variables = containersOf(other).flatMap(({ name, env }) => {
    const ownEnv = containersOf(own).find((one) => one.name === name)?.env ?? {};
    return Object.keys({ ...env, ...ownEnv }).filter(
      (key) => JSON.stringify(env[key]) !== JSON.stringify(ownEnv[key]),
    );
  });
  const names = shortList([...new Set(variables)].sort(), 3).slice(0, 200);
  return [variables.length === 0 ? "with other replica settings" : `with a different env (${names})`];
}

/** Opens a conflict for the event that the caller has just added. */
export function openConflict(draft: Draft, { cause, helps }: Omit<Conflict, "atMs">): void {
  const others = (draft.conflicts ?? []).filter((one) => one.cause !== cause);
  draft.conflicts = [...others, { atMs: draft.atMs, cause, helps }].slice(-openMax);
}

/** Records a conflict, unless this lineage has the change too. */
export function applyLostChange(draft: Draft, lost: LostChange): void {
  const { atMs, cause, helps, specChecksum, isPaused } = lost;
  const isKnown =
    draft.base.history.some((event) => event.atMs === atMs) ||
    draft.conflicts?.some((one) => one.cause === cause) === true ||
    [draft, draft.heldUpdate].some((one) => one !== undefined && specChecksumOf(one.spec) === specChecksum) ||
    isPaused === (draft.rollout?.isPaused === true);
  if (draft.status !== "active" || isKnown) return;
  note(draft, { kind: "conflict", cause, helps });
  openConflict(draft, lost);
}

/** Returns whether the hash is that of the desired version, the held update or a former version. */
export function hasVersion(
  state: Pick<CohortState, "templateHash" | "heldUpdate" | "rollout">,
  hash: string,
): boolean {
  return [state, state.heldUpdate ?? [], state.rollout?.former ?? []]
    .flat()
    .some(({ templateHash }) => baseHash(templateHash) === baseHash(hash));
}
