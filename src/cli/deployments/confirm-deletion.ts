/** The confirmation that `muster delete` needs for a deployment with data or dependent deployments. */
import type { Key } from "../../applying/declared.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { formatPlace, omittedPlacesOf } from "../../client/queries/omitted-places.ts";
import { servicesNeededBy } from "../../model/availability/machine-loss.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { sanitize } from "../../model/sanitize.ts";
import { shortList } from "../../model/short-list.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import { hasKeptVolumes } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";
import { requireConfirmation } from "../terminal/confirm.ts";
import type { Console } from "../terminal/console.ts";

/** Rejects unless the user confirms. Data needs no confirmation if files declare its whole application. */
export async function confirmDeletion(
  console: Console,
  client: MusterClient,
  keys: readonly Key[],
  source: "name" | "files",
): Promise<void> {
  const names = new Set(keys.map(deploymentName));
  const listed = (await client.deployments(undefined)).filter(
    (one) => one.status === "active" && !isHolder(one),
  );
  const views = listed.filter(isKnown).filter(({ spec }) => spec.template.oneOff === undefined);
  const staying = views.filter((one) => !names.has(deploymentName(one)));
  const goesWhole = ({ namespace, spec: { application } }: DeploymentView): boolean =>
    source === "files" &&
    (application === undefined ||
      !staying.some((one) => one.namespace === namespace && one.spec.application === application));
  const lines = [...names].flatMap((name) => {
    const view = views.find((one) => deploymentName(one) === name);
    const isUnknown = listed.some((one) => deploymentName(one) === name && !isKnown(one));
    if (view === undefined) return isUnknown ? `${name} does not respond, and may have data` : [];
    const users = staying.filter(({ spec }) => servicesNeededBy(spec).includes(name)).map(deploymentName);
    const facts = [
      ...(users.length === 0 ? [] : [`it is needed by ${shortList(users, 5)}`]),
      ...(goesWhole(view) ? [] : dataFactsOf(view)),
    ];
    return facts.length === 0 ? [] : `this would delete ${name}: ${facts.join("; ")}`;
  });
  if (lines.length > 0) await requireConfirmation(console, lines.map(sanitize).join("\n"));
}

function dataFactsOf(view: DeploymentView): readonly string[] {
  const places = omittedPlacesOf(view);
  const isKept = hasKeptVolumes(view.spec) || places.some(({ kind }) => kind !== "unnamed");
  return [
    ...(isKept ? ["its mounted data is kept, and the next apply uses it again"] : []),
    ...places.flatMap((place) => (place.kind === "unnamed" ? `${formatPlace(place)}, are lost` : [])),
  ];
}
