/** The `VolumeMounter` for NFS and SMB. Each promise has its own mount of each source. */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { VolumeMount } from "../../../model/deployment/template.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { remoteSourcesOf } from "../../../model/storage/remote-volume.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { RemoteMountId, RemoteVolumes } from "../../../ports/remote-volumes.ts";
import { canonicalJson } from "../../../model/canonical-json.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { MachineMountError, type VolumeMounter } from "./volume-mounter.ts";
import type { RemoteSource } from "../../../model/storage/sources.ts";

export interface RemoteMounterPorts {
  readonly remoteVolumes: RemoteVolumes;
  readonly seal: FileSeal;
  readonly logger: Logger;
}

export class RemoteMounter implements VolumeMounter {
  readonly #ports: RemoteMounterPorts;

  constructor(ports: RemoteMounterPorts) {
    this.#ports = ports;
  }

  async mount(terms: PromiseTerms, signal: AbortSignal): Promise<void> {
    for (const source of remoteSourcesOf(terms.template))
      try {
        await this.#ports.remoteVolumes.mount(idOf(terms, source), this.#unsealed(source), signal);
      } catch (error) {
        throw new MachineMountError(`${source.type} ${source.device}: ${errorMessage(error)}`);
      }
  }

  async directory(terms: PromiseTerms, { remote, volume }: VolumeMount): Promise<string | undefined> {
    if (remote === undefined) return undefined;
    const directory = await this.#ports.remoteVolumes.directory(idOf(terms, remote));
    if (directory === undefined) throw new Error(`the network volume ${volume} is no longer mounted`);
    return directory;
  }

  async abort(terms: PromiseTerms): Promise<void> {
    await Promise.all(idsOf(terms).map((id) => this.#ports.remoteVolumes.abort(id)));
  }

  async unmount(terms: PromiseTerms): Promise<void> {
    await Promise.all(idsOf(terms).map((id) => this.#ports.remoteVolumes.unmount(id)));
  }

  async retain(promises: readonly PromiseTerms[]): Promise<void> {
    const { remoteVolumes, logger } = this.#ports;
    const kept = new Set(promises.flatMap(idsOf));
    // No replica waits for these calls, because a dead server would delay them.
    for (const id of await remoteVolumes.list())
      if (!kept.has(id))
        remoteVolumes.unmount(id).catch((error: unknown) => {
          logger.warn("failed to unmount an orphaned network volume", { id, error: errorMessage(error) });
        });
  }

  #unsealed(source: RemoteSource): RemoteSource {
    if (source.options === undefined) return source;
    this.#ports.seal.requireKeyOf(source.options);
    const options = this.#ports.seal.open(source.options);
    if (options === undefined)
      throw new Error("the options cannot be decrypted: apply them again in plain text");
    return { ...source, options };
  }
}

function idOf({ id }: PromiseTerms, source: RemoteSource): RemoteMountId {
  return sha256Hex(canonicalJson([id, source])).slice(0, 32);
}

function idsOf(terms: PromiseTerms): readonly RemoteMountId[] {
  return [...new Set(remoteSourcesOf(terms.template).map((source) => idOf(terms, source)))];
}
