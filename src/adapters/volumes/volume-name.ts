import { errorMessage } from "../../model/error-message.ts";
import { idPattern, type DeploymentId } from "../../model/ids.ts";
import { VolumeError } from "../../ports/volume-store.ts";

const pattern = /^[a-z0-9](?:[a-z0-9._-]{0,61}[a-z0-9])?$/i;

/** Returns whether `text` is a safe directory name: no separator, no `..` and no leading dot. */
export function isVolumeName(text: string): boolean {
  return pattern.test(text);
}

/** Throws VolumeError unless the deployment ID and volume name are safe path components. */
export function checkVolumePath(deployment: DeploymentId, volume: string): void {
  if (idPattern.test(deployment) && isVolumeName(volume)) return;
  throw new VolumeError(`${JSON.stringify(volume)} is not a valid volume name`, {
    code: "bad-volume",
    volume,
  });
}

/** Wraps `cause` in a VolumeError. `what` describes the operation that failed. */
export function volumeFailure(what: string, volume: string, cause: unknown): VolumeError {
  const detail = errorMessage(cause);
  return new VolumeError(`${what}: ${detail}`, { code: "failed", volume, detail }, { cause });
}

export async function wrapErrors<T>(what: string, volume: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw error instanceof VolumeError ? error : volumeFailure(what, volume, error);
  }
}
