/** A wrapper around the copier that keeps the record of this node's volumes true through moves and conversions. */
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import type { VolumeIdentities } from "./volume-identities.ts";

export function recordingCopier(copier: VolumeCopier, identities: VolumeIdentities): VolumeCopier {
  return {
    sizeOf: (...args) => copier.sizeOf(...args),
    freeBytes: () => copier.freeBytes(),
    send: (...args) => copier.send(...args),
    receive: (...args) => copier.receive(...args),
    receiveDraft: (...args) => copier.receiveDraft(...args),
    incoming: () => copier.incoming(),
    async takeIntoUse(move, users, atMs) {
      const volumes = (await copier.incoming()).filter((copy) => copy.move === move);
      await identities.changing(volumes, () => copier.takeIntoUse(move, users, atMs));
    },
    drop: (...args) => copier.drop(...args),
    adopt: (volume, directory, user) =>
      identities.changing([volume], () => copier.adopt(volume, directory, user)),
    setAside: (old) => identities.changing([old], () => copier.setAside(old)),
    oldCopies: () => copier.oldCopies(),
    sizeOfOld: (...args) => copier.sizeOfOld(...args),
    removeOld: (...args) => copier.removeOld(...args),
    removeLeftovers: () => copier.removeLeftovers(),
  };
}
