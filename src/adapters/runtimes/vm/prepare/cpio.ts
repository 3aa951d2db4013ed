/** A writer of cpio archives in the `newc` format, which the kernel unpacks as its initial file system. */
import { constants } from "node:fs";

export type CpioEntry = { readonly path: string } & (
  { readonly kind: "directory" } | { readonly kind: "file" | "link"; readonly content: Uint8Array | string }
);

const fileTypes = { directory: constants.S_IFDIR, file: constants.S_IFREG, link: constants.S_IFLNK };

/** Returns an archive of the entries and their parent directories, all owned by root with mode 755. */
export function cpioArchive(entries: readonly CpioEntry[]): Buffer {
  const records = new Map<string, Buffer>();
  for (const entry of entries) {
    const parts = entry.path.split("/").filter((part) => part !== "");
    for (let depth = 1; depth < parts.length; depth++) {
      const parent = parts.slice(0, depth).join("/");
      records.set(parent, record(parent, fileTypes.directory, ""));
    }
    const name = parts.join("/");
    records.set(name, record(name, fileTypes[entry.kind], entry.kind === "directory" ? "" : entry.content));
  }
  return Buffer.concat([...records.values(), record("TRAILER!!!", 0, "")]);
}

function record(name: string, fileType: number, content: Uint8Array | string): Buffer {
  const body = Buffer.from(content);
  // Inode, mode, user, group, links, time, size, four device numbers, name size, checksum.
  const fields = [0, fileType | 0o755, 0, 0, 1, 0, body.length, 0, 0, 0, 0, Buffer.byteLength(name) + 1, 0];
  const header = `070701${fields.map((field) => field.toString(16).padStart(8, "0")).join("")}${name}\0`;
  return Buffer.concat([Buffer.from(header), body].flatMap((part) => [part, Buffer.alloc(-part.length & 3)]));
}
