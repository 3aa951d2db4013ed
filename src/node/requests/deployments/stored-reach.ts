/** Adds `reach: []` to a declared template, unless a stored version without the field keeps its destinations. */
import { waitingUpdate } from "../../../core/cohort/versions/held-update.ts";
import { unconfirmedMachine } from "../../../model/fleet/protocol.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import { withoutEmptyReach } from "../../../model/network/destinations.ts";
import { keptReachField, keptReachOf } from "../../../model/network/kept-reach.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { membersBehind } from "../../fleet/membership/fleet-state.ts";
import type { CurrentDeployment } from "./image-tags.ts";

/** Returns whether a machine is known to have protocol 6. A census that is still missing is no such evidence. */
export function hasEarlierRelease(discovery: Discovery): boolean {
  const behind = discovery.behind(7);
  if (!behind.includes(unconfirmedMachine)) return behind.length > 0;
  return membersBehind(discovery.sample(), 7).length > 0;
}

/** Returns the spec as it will be stored. Its secret files must be sealed, because its hash is compared. */
export function withStoredReach(
  discovery: Discovery,
  spec: DeploymentSpec,
  current: CurrentDeployment | undefined,
): DeploymentSpec {
  // A holder has no network, and `withSource` has decided for a run that is based on a deployment.
  if (spec.holder !== undefined || spec.template.oneOff?.from !== undefined) return spec;
  const isKept = current !== undefined && keptHashesOf(current).includes(templateHashOf(spec.template));
  return withReach(discovery, spec, isKept, current?.spec);
}

/** `before` is the spec that `spec` replaces or is based on. A downgraded machine does not open it again. */
export function withReach(
  discovery: Discovery,
  spec: DeploymentSpec,
  isKept: boolean,
  before: DeploymentSpec | undefined,
): DeploymentSpec {
  if (isKept || (before?.template.reach === undefined && hasEarlierRelease(discovery)))
    return withoutEmptyReach(spec);
  return { ...spec, template: { ...spec.template, reach: spec.template.reach ?? [] } };
}

function keptHashesOf(current: CurrentDeployment): readonly string[] {
  if (!("declaredMs" in current)) return keptReachOf(current);
  const held = waitingUpdate(current);
  const versions = [current, ...(held ? [held] : [])].map(({ spec, templateHash }) => ({
    templateHash,
    template: spec.template,
  }));
  return [...versions, ...(current.rollout?.former ?? [])]
    .filter(({ template }) => keptReachField(template).keepsReach)
    .map(({ templateHash }) => baseHash(templateHash));
}
