/** Fake labels, for the directories of `MemoryVolumes` and of fake images. */
import type {
  LabelledDirectory,
  LabelSite,
  VolumeLabel,
  VolumeLabels,
} from "../../../ports/volume-labels.ts";
import type { MemoryFiles, MemoryVolumes } from "../memory-volumes.ts";
import type { MemoryMounts, Mount } from "../restore/memory-swaps.ts";
import { volumeFailure } from "../volume-name.ts";
import { formatLabel, parseLabel } from "./label-text.ts";
import { labelEntry, memoryLabels } from "../../../model/storage/testing/memory-directory.ts";

export class MemoryLabels implements VolumeLabels {
  readonly #volumes: MemoryVolumes;
  readonly #disks: MemoryMounts;

  constructor(ports: { readonly volumes: MemoryVolumes; readonly disks: MemoryMounts }) {
    this.#volumes = ports.volumes;
    this.#disks = ports.disks;
  }

  async read(site: LabelSite, volumes: readonly string[]): ReturnType<VolumeLabels["read"]> {
    const found = new Map<string, LabelledDirectory>();
    for (const volume of volumes) {
      const files = this.#files(site, volume);
      if (files === undefined) continue;
      const label = parseLabel(memoryLabels.get(files) ?? "");
      found.set(volume, { ...(label && { label }), hasFiles: files.size > 0 });
    }
    return found;
  }

  async write(site: LabelSite, labels: ReadonlyMap<string, VolumeLabel>): Promise<boolean> {
    for (const [volume, label] of labels) {
      const files = this.#files(site, volume);
      if (files === undefined) throw failure("the directory does not exist");
      if ("image" in site) {
        const mount = this.#mount(site.image);
        await mount.write(`${volume}/${labelEntry}`, formatLabel(label));
        if (!(await mount.flush())) throw failure("Input/output error");
      } else if (this.#volumes.storesLabels) memoryLabels.set(files, formatLabel(label));
      else return false;
    }
    return true;
  }

  #files(site: LabelSite, volume: string): MemoryFiles | undefined {
    if ("deployment" in site) return this.#volumes.files(site.deployment, volume);
    if ("draft" in site) return this.#volumes.snapshots.get(site.draft)?.volumes.get(volume);
    return this.#mount(site.image).image.filesOf(volume);
  }

  #mount(image: string): Mount {
    const found = this.#disks.volumeAt(`${image}/`);
    if (found === undefined) throw failure(`${image} is not mounted`);
    return found.mount;
  }
}

function failure(cause: string): Error {
  return volumeFailure("the identity of a volume cannot be read or stored", "", cause);
}
