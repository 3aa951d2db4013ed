/** The documents that keep a restored fleet from starting new deployments on empty volumes that have backups. */
import { mainContainer } from "../model/deployment/template.ts";
import type { SavedDocument } from "../model/storage/document.ts";
import { unfinishedRestoreName } from "../model/storage/ended-backups.ts";
import type { Restored } from "../node/identity/pending-restore.ts";

/**
 * Returns the saved documents, and a marker for each namespace with off-site backups. Only the repository knows the
 * deployments that are newer than the file, so the marker has no content until `volume restore --all` has read it.
 */
export function withRestoreMarkers({
  deployments,
  documents = [],
}: Pick<Restored, "deployments" | "documents">): readonly SavedDocument[] {
  const addOns = deployments.filter(
    ({ spec: { template } }) =>
      template.api !== undefined &&
      template.labels["muster.program"] === "backup" &&
      mainContainer(template).command?.some((word) => word.startsWith("repository=")) === true,
  );
  const markers = [...new Set(addOns.map(({ spec }) => spec.namespace))].map((namespace) => {
    const saved = documents.find((one) => one.namespace === namespace && one.name === unfinishedRestoreName);
    return { namespace, name: unfinishedRestoreName, content: "", epoch: saved?.epoch ?? 1 };
  });
  return [...documents.filter(({ name }) => name !== unfinishedRestoreName), ...markers];
}
