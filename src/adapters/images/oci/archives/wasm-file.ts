/** Presents a WebAssembly file as an OCI layout with one artifact. The file is hashed, but not parsed. */
import { realpath } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { sha256 } from "../digest.ts";
import { type Descriptor, ociTypes, wasmTypes } from "../manifest.ts";
import { type ArchiveFiles, DirectoryFiles } from "./archive-files.ts";

export async function wasmLayout(
  path: string,
  kind: "module" | "component",
  signal: AbortSignal,
): Promise<ArchiveFiles> {
  const real = await realpath(path);
  const layer = await describeFile(real, signal);
  const documents = new Map<string, Uint8Array>();
  const add = (mediaType: string, json: object): Descriptor => {
    const bytes = Buffer.from(JSON.stringify(json));
    const descriptor = { mediaType, digest: sha256(bytes), size: bytes.length };
    documents.set(blobName(descriptor), bytes);
    return descriptor;
  };
  const config = add(wasmTypes.config, {
    // A fixed time gives the same file the same digest on every node.
    created: "1970-01-01T00:00:00Z",
    architecture: "wasm",
    os: kind === "module" ? "wasip1" : "wasip2",
    layerDigests: [layer.digest],
  });
  const mediaType = ociTypes.manifest;
  const manifest = add(mediaType, { schemaVersion: 2, mediaType, config, layers: [layer] });
  documents.set("index.json", Buffer.from(JSON.stringify({ schemaVersion: 2, manifests: [manifest] })));
  const directory = new DirectoryFiles(dirname(real));
  return {
    size: async (name) => (name === blobName(layer) ? layer.size : documents.get(name)?.length),
    read: async (name, offset, length) =>
      documents.get(name)?.subarray(offset, offset + length) ??
      directory.read(basename(real), offset, length),
    close: () => directory.close(),
  };
}

async function describeFile(path: string, signal: AbortSignal): Promise<Descriptor> {
  const hasher = new Bun.CryptoHasher("sha256");
  let size = 0;
  for await (const chunk of Bun.file(path).stream()) {
    signal.throwIfAborted();
    hasher.update(chunk);
    size += chunk.length;
  }
  return { mediaType: wasmTypes.layer, digest: `sha256:${hasher.digest("hex")}`, size };
}

function blobName({ digest }: Descriptor): string {
  return `blobs/${digest.replace(":", "/")}`;
}
