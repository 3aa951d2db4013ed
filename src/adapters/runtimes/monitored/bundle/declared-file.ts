/**
 * Returns the path in the container's bundle directory of a file that the spec declares
 * (`ContainerSpec.files`). The file is bind-mounted from there.
 */
import { closeSync, ftruncateSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bytesOfContent } from "../../../../model/container/file-content.ts";
import type { FileSpec } from "../../../../model/deployment/spec.ts";
import type { BundlePaths } from "./layout.ts";

export function declaredFilePath(paths: BundlePaths, index: number, { secret }: FileSpec): string {
  return join(secret === true ? paths.secrets : paths.files, String(index));
}

/**
 * Overwrites a declared file in place, because its bind mount would not see a renamed file. Truncation comes
 * last, so that readers never see an empty file.
 */
export function rewriteFile(paths: BundlePaths, index: number, file: FileSpec): void {
  const bytes = bytesOfContent(file);
  const descriptor = openSync(declaredFilePath(paths, index, file), "r+");
  try {
    writeFileSync(descriptor, bytes);
    ftruncateSync(descriptor, bytes.byteLength);
  } finally {
    closeSync(descriptor);
  }
}
