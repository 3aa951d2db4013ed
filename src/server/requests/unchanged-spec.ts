/** Recognizes a declaration that repeats a deployment's current spec. */
import type { DeploymentsApi } from "../../api/deployments.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { baseHash, isSameVersion } from "../../model/deployment/spec-version.ts";
import { haveSameDigests, type Pin } from "../../model/images/pin.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { exposureChanges, withExposure } from "../../model/network/exposure.ts";

/** Returns false in doubt. */
export async function isUnchangedSpec(
  deployments: Pick<DeploymentsApi, "inspect" | "sealed">,
  declared: DeploymentSpec,
  { pins, runsAgain }: { readonly pins?: readonly Pin[]; readonly runsAgain?: boolean },
): Promise<boolean> {
  const found = await deployments.inspect(declared);
  if (!found.ok || runsAgain === true) return false;
  const view = found.value;
  // `isSameVersion` compares the first two fields.
  const ignored = { template: undefined, replicas: undefined, exposure: undefined };
  if (exposureChanges(view.spec, withExposure(declared, view.spec)).length > 0) return false;
  if (view.status !== "active" || view.heldUpdate !== undefined || !haveSameDigests(pins, view.pins))
    return false;
  if (!Bun.deepEquals({ ...declared, ...ignored }, { ...view.spec, ...ignored })) return false;
  const sealed = await deployments.sealed(declared);
  return (
    sealed.ok &&
    isSameVersion(
      {
        ...sealed.value,
        exposure: view.spec.exposure ?? {},
        templateHash: templateHashOf(sealed.value.template),
      },
      { ...view.spec, templateHash: baseHash(view.templateHash) },
    )
  );
}
