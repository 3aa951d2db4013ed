/** Labels on real file systems. */
import { join } from "node:path";
import * as v from "valibot";
import { programOutput } from "../../../linux/run-program.ts";
import { toolCommand } from "../../../linux/tool-command.ts";
import type { LabelSite, VolumeLabel, VolumeLabels } from "../../../ports/volume-labels.ts";
import { snapshotPaths } from "../snapshots/layout.ts";
import { checkVolumePath, isVolumeName, wrapErrors } from "../volume-name.ts";
import { readLabels, writeLabels } from "./attribute.ts";
import { foundSchema } from "./label-child.ts";

export class LocalLabels implements VolumeLabels {
  readonly #root: string;
  readonly #command: readonly string[];

  /** `root` has the plain volumes, and `command` runs `labelMain`. */
  constructor(options: { readonly root: string; readonly command: readonly string[] }) {
    this.#root = options.root;
    this.#command = options.command;
  }

  read(site: LabelSite, volumes: readonly string[]): ReturnType<VolumeLabels["read"]> {
    return wrapErrors(`the identity of volume ${volumes.join()} cannot be read`, volumes.join(), async () => {
      const parent = this.#parentOf(site, volumes);
      if (!("image" in site)) return new Map(await readLabels(parent, volumes));
      return new Map(v.parse(foundSchema, await this.#runChild({ parent, read: volumes }, site.signal)));
    });
  }

  write(site: LabelSite, labels: ReadonlyMap<string, VolumeLabel>): Promise<boolean> {
    const volumes = [...labels.keys()];
    return wrapErrors(
      `the identity of volume ${volumes.join()} cannot be stored`,
      volumes.join(),
      async () => {
        const parent = this.#parentOf(site, volumes);
        if (!("image" in site)) return writeLabels(parent, labels);
        return (await this.#runChild({ parent, write: [...labels] }, site.signal)) === true;
      },
    );
  }

  #parentOf(site: LabelSite, volumes: readonly string[]): string {
    for (const volume of volumes)
      if ("deployment" in site) checkVolumePath(site.deployment, volume);
      else if (!isVolumeName(volume)) throw new Error("the name is not valid");
    if ("deployment" in site) return join(this.#root, site.deployment);
    return "draft" in site ? snapshotPaths(this.#root, site.draft).data : site.image;
  }

  /** The process must die with the agent, or it would keep the image mounted. */
  async #runChild(request: object, signal: AbortSignal): Promise<unknown> {
    signal.throwIfAborted();
    const input = JSON.stringify(request);
    return JSON.parse(await programOutput(toolCommand(...this.#command), { input, signal }));
  }
}
