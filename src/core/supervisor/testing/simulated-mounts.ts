/** The mounted volumes of a simulated host, which check the invariants K14 and K15 of the supervisor. */
import { assert } from "../../../model/assert.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { allVolumeMountsOf, isLocalVolume } from "../../../model/deployment/template.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { MountStepName } from "../mounts/protocol.ts";
import type { ObservedContainer } from "../protocol.ts";

export function hasMounts({ template }: PromiseTerms): boolean {
  return !allVolumeMountsOf(template).every(isLocalVolume);
}

export class SimulatedMounts {
  /** While a mount is `held`, its containers survive SIGKILL and `remove`, and `unmount` fails. */
  readonly all = new Map<PromiseId, { readonly replica: number; io: "flowing" | "held" | "failed" }>();
  heldAborts = 0;

  ioOf(promise: PromiseId): "flowing" | "held" | "failed" | undefined {
    return this.all.get(promise)?.io;
  }

  /** Returns whether the step succeeded. `users` are the promise's created and running containers. */
  perform(step: MountStepName, terms: PromiseTerms, users: readonly ObservedContainer[]): boolean {
    const { id, replica } = terms;
    if (!hasMounts(terms)) return true;
    for (const [other, mount] of this.all)
      assert(other === id || mount.replica !== replica, `K15: ${step} for ${id} while ${other} is mounted`);
    if (step === "mount") {
      this.all.set(id, this.all.get(id) ?? { replica, io: "flowing" });
      return true;
    }
    assert(users.length === 0, `K14: ${id} is unmounted under ${users[0]?.id}`);
    if (this.ioOf(id) !== "held") this.all.delete(id);
    return !this.all.has(id);
  }

  abort(promise: PromiseId): void {
    const mount = this.all.get(promise);
    if (mount?.io === "held") this.heldAborts++;
    if (mount !== undefined) mount.io = "failed";
  }
}
