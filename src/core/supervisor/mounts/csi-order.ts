/** The stop order of a CSI driver and the replicas that use it. */
import { csiMountsOf } from "../../../model/storage/csi.ts";
import { type Instance, isUnmounted } from "../promises/instance.ts";
import type { PromiseTable } from "../promises/promise-table.ts";

/**
 * Returns true if a driver must postpone its stop, because other stopping replicas have yet to unmount its
 * volumes. Replicas that keep running do not delay the driver, so it can be updated.
 */
export function awaitsUnmounts(driver: Instance, table: PromiseTable): boolean {
  const name = driver.entry.terms.template.csi?.name;
  if (name === undefined) return false;
  const isStopping = (one: Instance): boolean =>
    one.entry.desired === "released" || table.haltCauseOf(one) !== undefined;
  const isUser = ({ entry }: Instance): boolean =>
    csiMountsOf(entry.terms.template).some(({ csi }) => csi.driver === name);
  return (
    isStopping(driver) &&
    [...table.instances.values()].some((one) => isStopping(one) && !isUnmounted(one) && isUser(one))
  );
}
