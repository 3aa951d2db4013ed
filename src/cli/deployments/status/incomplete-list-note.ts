/** Prints a note below a list that may be incomplete because some deployments have no responding leader. */
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { CliContext } from "../../terminal/console.ts";

export async function noteUnknown(
  { console }: CliContext,
  listed: readonly ListedDeployment[],
): Promise<void> {
  const names = listed.filter((one) => !isKnown(one)).map(deploymentName);
  if (names.length > 0)
    await console.writeError(
      `note: this list may be incomplete: no leader of ${names.join(", ")} responds\n`,
    );
}
