/** Recognizes WebAssembly files and platforms. */

/** The path of an OCI artifact's module or component in its container. */
export const artifactPath = "/module.wasm";

/** The number of leading bytes that `wasmKindOf` needs. */
export const wasmHeaderBytes = 8;

const magic = [0x00, 0x61, 0x73, 0x6d];
/** The offset of the header's `layer` field, which is 1 in a component. */
const layerOffset = 6;

/** Returns undefined if the bytes are not the start of a WebAssembly file. */
export function wasmKindOf(first: Uint8Array): "module" | "component" | undefined {
  if (!magic.every((byte, at) => first[at] === byte)) return undefined;
  return first[layerOffset] === 1 ? "component" : "module";
}

export function isWasmPlatform(platform: { readonly os: string; readonly architecture: string }): boolean {
  return /^wasi(p[12])?\/wasm(32)?$/i.test(`${platform.os}/${platform.architecture}`);
}
