/** WebAssembly files, artifacts and images in the image store, with a real registry, skopeo and umoci. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseManifest, wasmTypes } from "../../src/adapters/images/oci/manifest.ts";
import { choosePlatform } from "../../src/adapters/images/oci/platform.ts";
import type { Image } from "../../src/model/images/image.ts";
import { canRun } from "./machine-needs.ts";
import { openOciStore, type OciStoreHarness } from "./oci-store-harness.ts";
import { buildSmallImage, run, startRegistry, uploadLayout, type TestRegistry } from "./registry.ts";

const { signal } = new AbortController();
const blob = (mediaType: string) => ({ mediaType, digest: `sha256:${"0".repeat(64)}`, size: 1 });

test("an index's WebAssembly entry is chosen only if the index has no Linux entry", () => {
  const entry = (os: string, architecture: string) => ({ ...blob(""), platform: { os, architecture } });
  const [wasm, linux] = [entry("wasip1", "wasm"), entry("linux", "amd64")];
  const index = { manifests: [wasm, linux] };
  expect(choosePlatform(index, linux.platform)).toBe(linux);
  expect(choosePlatform(index, { os: "linux", architecture: "arm64" })).toBeUndefined();
  expect(choosePlatform({ manifests: [entry("unknown", "unknown"), wasm] }, linux.platform)).toBe(wasm);
});

test("an artifact is rejected unless it has exactly one WebAssembly layer", () => {
  for (const types of [[], ["text/plain"], [wasmTypes.layer, wasmTypes.layer]]) {
    const manifest = JSON.stringify({ config: blob(wasmTypes.config), layers: types.map(blob) });
    expect(() => parseManifest(Buffer.from(manifest), "app")).toThrow("must have one layer");
  }
});

describe.skipIf(!canRun("WebAssembly images", ["docker-registry", "skopeo", "umoci"]))("the store", () => {
  let first: OciStoreHarness;
  let second: OciStoreHarness;
  let registry: TestRegistry;
  const file = (name: string): string => join(dirname(first.root), name);

  beforeAll(async () => {
    [first, second, registry] = await Promise.all([openOciStore(), openOciStore(), startRegistry()]);
  });
  afterAll(() => Promise.all([first.dispose(), second.dispose(), registry.stop()]));

  test.each([
    ["wasip1", "0061736d01000000"],
    ["wasip2", "0061736d0d000100"],
  ])("loads a %s file as an artifact, which push, pull, save and load preserve", async (os, header) => {
    const bytes = Buffer.concat([Buffer.from(header, "hex"), crypto.getRandomValues(Buffer.alloc(300_001))]);
    const name = `${registry.host}/${os}:1`;
    writeFileSync(file("app.wasm"), bytes);
    const [loaded] = await first.store.load(file("app.wasm"), { name, signal });
    const check = (image: Image | undefined): void => {
      expect(image).toMatchObject({
        digest: loaded?.digest,
        config: { entrypoint: ["/module.wasm"], isWasm: true },
      });
      expect(readFileSync(join(image?.layers[0] ?? "", "module.wasm")).equals(bytes)).toBe(true);
    };
    check(await first.reopen().find(name));
    expect((await first.store.inspect(name)).platform).toBe(`${os}/wasm`);
    await first.store.push(name, name, { signal });
    check(await second.store.ensure(name, { signal }));
    writeFileSync(
      file("saved.tar"),
      Buffer.concat(await Array.fromAsync(first.store.save([name], { signal }))),
    );
    await run("skopeo", "copy", "--quiet", `oci-archive:${file("saved.tar")}`, `oci:${file(os)}:1`);
    for (const archive of ["saved.tar", os])
      check((await second.store.load(file(archive), { name: "copy:1", signal }))[0]);
  });

  test.each(["wasi", "wasip1", "wasip2"])("pulls an image for %s/wasm", async (os) => {
    const [layout, name] = [file(`${os}-layout`), `${registry.host}/image:${os}`];
    await buildSmallImage(file(`${os}-work`), layout, "1");
    await run(
      "umoci",
      "config",
      "--image",
      `${layout}:1`,
      `--os=${os}`,
      "--architecture=wasm",
      "--config.cmd=a.wasm",
    );
    await uploadLayout(layout, "1", name);
    expect((await first.store.ensure(name, { signal })).config).toMatchObject({
      command: ["a.wasm"],
      isWasm: true,
    });
  });
});
