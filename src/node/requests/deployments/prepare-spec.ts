/** The steps that every declaration takes before it is written to a cohort. */
import type { DeclareOptions } from "../../../api/deployments.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { declarationProblem } from "../../../model/permissions/confinement.ts";
import { refused, ok, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { splitProblem } from "../../../model/storage/split-volumes.ts";
import { deploymentIdOf, templateHashOf } from "../../../wire/encoding/digest.ts";
import { omitsContent, reusingCiphertexts, sealedSpec } from "../../cohorts/specs/sealed-spec.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { shareData, type SharedDataPorts } from "../volumes/shared-data.ts";
import { firstPins, nextPins, withLoadedPins, type CurrentDeployment, type TagsPorts } from "./image-tags.ts";
import { formatUpdate } from "./version-change.ts";
import { orderOf } from "../../../model/deployment/update-order.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { WithDeadline } from "../../cohorts/routing/write-deadline.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { withStoredReach } from "./stored-reach.ts";
import { unlistedPortProblem } from "../../../model/network/endpoint-access.ts";
import { behindProblem } from "../../../model/fleet/protocol.ts";
import { withHosts } from "../../../model/ingress/claims.ts";
import { ingressKey } from "../../../model/ingress/status.ts";
import { addsRestriction } from "../../../model/ingress/restrictions.ts";
import { withAdmittedExposure } from "./spec-acceptance.ts";

type PreparedSpec = Omit<Extract<UserChange, { readonly kind: "declare" }>, "kind" | "createOnly">;

/**
 * Checks permissions and volumes, seals secret files, converts volumes that become shared, and pins images.
 *
 * `current` is `absent` or `deleted` for a new deployment. It is `unread` for a create-only request to an existing cohort,
 * which cannot change the deployment and therefore must not convert its volumes.
 */
export async function prepareSpec(
  ports: SharedDataPorts & TagsPorts & { readonly seal: FileSeal; readonly discovery: Discovery },
  declared: DeploymentSpec,
  current: CurrentDeployment | "absent" | "deleted" | "unread",
  options: WithDeadline<DeclareOptions>,
): Promise<Outcome<PreparedSpec, Problem>> {
  const held = typeof current === "string" ? undefined : current;
  // Check permissions before `shareData` converts any volume into a shared one. An existing cohort checks
  // again when it applies the entry.
  const denial = current === "unread" ? undefined : declarationProblem(options, declared, held?.spec);
  if (denial !== undefined) return refused(denial);
  const split = current === "unread" ? undefined : splitProblem(declared, held);
  if (split !== undefined) return refused(split);
  // A silent ingress may still have a deleted deployment's open route, and slots keep their addresses.
  const isAdding = addsRestriction(current === "deleted" ? withHosts(declared, []) : held?.spec, declared);
  const behind = isAdding ? ports.discovery.behind(7) : [];
  const addOns = behind.length > 0 ? await ports.deploymentsIn(ingressKey.namespace) : [];
  if (addOns.some(({ name }) => name === ingressKey.name)) {
    const message = `nothing was changed: a new restriction of a host needs a confirmation, which the earlier release on ${behind.join(", ")} cannot give`;
    return refused({ ...behindProblem(behind), message });
  }
  const seal = reusingCiphertexts(ports.seal, declared, held);
  const sealed = sealedSpec(declared, omitsContent(declared) ? held?.spec : undefined, seal, options);
  if (!sealed.ok) return sealed;
  const exposed = withAdmittedExposure(sealed.value, held?.spec, ports.discovery);
  if (!exposed.ok) return exposed;
  const spec = withStoredReach(ports.discovery, exposed.value, held);
  if (current !== "unread") {
    // `host-gateway` requires an operator only in a template with `reach`.
    const lateDenial = declarationProblem(options, spec, held?.spec) ?? unlistedPortProblem(spec);
    if (lateDenial !== undefined) return refused(lateDenial);
    const deployment = deploymentIdOf(spec.namespace, spec.name);
    const problem = await shareData(ports, {
      deployment,
      spec,
      deadline: options.deadline,
      ...omitUndefined({ before: held?.spec.template }),
    });
    if (problem !== undefined) return refused(problem);
  }
  const pins =
    current === "absent" || current === "deleted"
      ? firstPins(spec, await withLoadedPins(ports, spec, options))
      : await nextPins(ports, spec, held, options);
  options.describe?.(formatUpdate(held, spec, pins.pins));
  const flag = isAdding && behind.length === 0 && ({ isUnconfirmed: true } as const);
  return ok({ spec, templateHash: templateHashOf(spec.template), ...pins, ...orderOf(options), ...flag });
}
