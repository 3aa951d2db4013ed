/** Translates the `type` of a `hostPath`, in a pod or in a PersistentVolume. */
import type { BindType } from "../../../model/deployment/spec.ts";

interface HostPathFields {
  readonly create?: "directory" | "file" | undefined;
  readonly bindType?: BindType | undefined;
}

const hostPathTypes: Readonly<Record<string, HostPathFields>> = {
  DirectoryOrCreate: { create: "directory", bindType: "directory" },
  FileOrCreate: { create: "file", bindType: "file" },
  Directory: { bindType: "directory" },
  File: { bindType: "file" },
  Socket: { bindType: "socket" },
  CharDevice: { bindType: "char-device" },
  BlockDevice: { bindType: "block-device" },
};

/** Returns the fields of the bind mount. */
export function hostPathFieldsOf(type: string | undefined): HostPathFields {
  return hostPathTypes[type ?? ""] ?? {};
}
