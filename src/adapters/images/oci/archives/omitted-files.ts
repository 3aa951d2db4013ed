/** Reads a partial archive as if it were complete. */
import * as v from "valibot";
import { omittedListName, type OmittedList } from "../../../../model/images/partial-archive.ts";
import type { LocalBlobs } from "../../../../ports/image-store.ts";
import { layerSchema } from "../../../../wire/rpc/image-blobs.ts";
import { manifestBytesMax } from "../manifest.ts";
import type { ArchiveFiles } from "./archive-files.ts";
import { notAnArchive } from "./archive-open.ts";

const listSchema = v.pipe(v.string(), v.parseJson(), v.record(v.string(), layerSchema));

/** Returns an empty list for a complete archive. Rejects with ImageError `bad-archive`. */
export async function omittedFiles(path: string, files: ArchiveFiles): Promise<OmittedList> {
  if ((await files.size(omittedListName)) === undefined) return {};
  const bytes = await files.read(omittedListName, 0, manifestBytesMax);
  const list = v.safeParse(listSchema, new TextDecoder().decode(bytes));
  if (!list.success)
    throw notAnArchive(path, `${omittedListName} must map file names to a digest and a size`);
  return list.output;
}

export function withOmitted(files: ArchiveFiles, list: OmittedList, blobs: LocalBlobs): ArchiveFiles {
  const omitted = new Map(Object.entries(list));
  return {
    size: async (name) => omitted.get(name)?.size ?? files.size(name),
    async read(name, offset, length) {
      const digest = omitted.get(name)?.digest;
      if (digest === undefined) return files.read(name, offset, length);
      return Buffer.concat(await Array.fromAsync(blobs.read({ digest, offset, length })));
    },
    close: () => files.close(),
  };
}
