/** Images with any number of layers, and a loopback registry whose responses a test controls. */
import { createCipheriv } from "node:crypto";
import { join } from "node:path";
import { goArchitecture } from "./oci-store-harness.ts";
import { type ArchiveEntry, tarArchive } from "./tar-archive.ts";

export interface ServedImage {
  readonly manifest: string;
  readonly digest: string;
  /** Manifest, configuration and layers by digest. */
  readonly blobs: ReadonlyMap<string, Uint8Array>;
  readonly layerDigests: readonly string[];
}

export function digestOf(bytes: Uint8Array | string): string {
  return `sha256:${Bun.CryptoHasher.hash("sha256", bytes, "hex")}`;
}

export function serveImage(layers: readonly (readonly ArchiveEntry[])[]): ServedImage {
  const blobs = new Map<string, Uint8Array>();
  const diffIds: string[] = [];
  const descriptors = layers.map((entries) => {
    const archive = tarArchive(entries);
    const layer = Bun.gzipSync(new Uint8Array(archive));
    const digest = digestOf(layer);
    diffIds.push(digestOf(archive));
    blobs.set(digest, layer);
    return { mediaType: "application/vnd.oci.image.layer.v1.tar+gzip", digest, size: layer.length };
  });
  const config = JSON.stringify({
    os: "linux",
    architecture: goArchitecture(),
    rootfs: { type: "layers", diff_ids: diffIds },
  });
  blobs.set(digestOf(config), Buffer.from(config));
  const manifest = JSON.stringify({
    schemaVersion: 2,
    config: {
      mediaType: "application/vnd.oci.image.config.v1+json",
      digest: digestOf(config),
      size: config.length,
    },
    layers: descriptors,
  });
  return {
    manifest,
    digest: digestOf(manifest),
    blobs,
    layerDigests: descriptors.map(({ digest }) => digest),
  };
}

export interface ImageServer {
  /** `127.0.0.1:port` */
  readonly host: string;
  /** The requested paths, in order. */
  readonly requests: string[];
  stop(): Promise<void>;
}

/** Serves `image` under every repository and tag. `answer` can override any response. */
export function startImageServer(
  image: ServedImage,
  answer: (path: string, request: Request) => Response | Promise<Response> | undefined = () => undefined,
): ImageServer {
  const requests: string[] = [];
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    // Some tests abort a response on purpose.
    error: () => new Response(null, { status: 500 }),
    fetch: (request) => {
      const path = new URL(request.url).pathname;
      requests.push(`${request.method} ${path}`);
      return answer(path, request) ?? honest(image, path);
    },
  });
  return { host: `127.0.0.1:${server.port}`, requests, stop: () => server.stop(true) };
}

function honest(image: ServedImage, path: string): Response {
  const [, kind, name = ""] = /\/(manifests|blobs)\/([^/]+)$/.exec(path) ?? [];
  if (kind === "manifests")
    return new Response(image.manifest, { headers: { "docker-content-digest": image.digest } });
  const blob = image.blobs.get(name);
  return blob === undefined ? new Response("no", { status: 404 }) : new Response(new Uint8Array(blob));
}

/** Returns an image with one incompressible layer, whose content depends on `seed`. */
export function largeImage(mebibytes: number, seed: number): ServedImage {
  const cipher = createCipheriv("aes-128-ctr", Buffer.alloc(16, seed), Buffer.alloc(16));
  return serveImage([[{ path: "data", data: cipher.update(Buffer.alloc(mebibytes * 1024 * 1024)) }]]);
}

/** Writes an OCI layout whose tag `1` points to the image, or to `index` if given. */
export async function writeLayout(directory: string, image: ServedImage, index?: string): Promise<void> {
  const top = index ?? image.manifest;
  for (const content of [...image.blobs.values(), image.manifest, top])
    await Bun.write(join(directory, "blobs", digestOf(content).replace(":", "/")), content);
  const entry = {
    mediaType: `application/vnd.oci.image.${index === undefined ? "manifest" : "index"}.v1+json`,
    digest: digestOf(top),
    size: top.length,
    annotations: { "org.opencontainers.image.ref.name": "1" },
  };
  await Bun.write(join(directory, "index.json"), JSON.stringify({ schemaVersion: 2, manifests: [entry] }));
  await Bun.write(join(directory, "oci-layout"), JSON.stringify({ imageLayoutVersion: "1.0.0" }));
}
