/** Restarts the replicas that run Muster's own image after an upgrade of the agent. */
import { causeText } from "../../model/causes/cause.ts";
import { ownImage } from "../../model/images/own-image.ts";
import type { ImageStore } from "../../ports/image-store.ts";
import type { PromiseTableDriver } from "./promise-table-driver.ts";
import { isHolderTemplate } from "../../model/deployment/template.ts";

/**
 * Restarts, in place, the containers that run an earlier agent's image. Containers whose restart policy is
 * not `always` are left to finish, and the idle container of a volume gains nothing from a restart.
 */
export async function renewOwnImages(
  promiseTable: Pick<PromiseTableDriver, "entries" | "restart">,
  images: ImageStore,
): Promise<void> {
  const running = promiseTable.entries().flatMap(({ terms: { id, template }, containers }) =>
    template.containers.flatMap(({ name, image }, at) => {
      const digest = containers[template.initContainers.length + at]?.imageDigest;
      const follows = image === ownImage && template.restart === "always" && digest !== undefined;
      return follows && !isHolderTemplate(template) ? [{ id, name, digest }] : [];
    }),
  );
  if (running.length === 0) return;
  // If the new image cannot be built, the containers keep running the old image.
  const image = await images.find(ownImage).catch(() => undefined);
  for (const { id, name, digest } of running)
    if (image !== undefined && digest !== image.digest)
      promiseTable.restart(id, name, causeText("other-build"));
}
