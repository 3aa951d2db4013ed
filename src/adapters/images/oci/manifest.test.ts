import { expect, test } from "bun:test";
import { parseConfig, parseManifest } from "./manifest.ts";

const digest = `sha256:${"a".repeat(64)}`;

function kindWith(mediaType: string | undefined): string {
  const manifest = { schemaVersion: 2, config: { mediaType, digest, size: 2 }, layers: [] };
  return parseManifest(Buffer.from(JSON.stringify(manifest)), "app:1").kind;
}

test.each([
  undefined,
  "application/vnd.oci.image.config.v1+json",
  "application/vnd.docker.container.image.v1+json",
  "application/octet-stream",
  "application/json",
  "text/html",
])("a config of media type %p is accepted as an image", (type) => {
  expect(kindWith(type)).toBe("manifest");
});

test.each(["application/vnd.cncf.helm.config.v1+json", "application/vnd.oci.empty.v1+json"])(
  "a config of media type %s is rejected as not an image",
  (type) => {
    expect(() => kindWith(type)).toThrow("not a container image");
  },
);

test("parseConfig returns the config's health check, or none if it is absent or invalid", () => {
  const manifest = { config: { mediaType: "", digest, size: 2 }, layers: [] };
  const checkOf = (config: object | null): unknown => {
    const whole = { os: "linux", architecture: "amd64", rootfs: { type: "layers", diff_ids: [] }, config };
    return parseConfig(Buffer.from(JSON.stringify(whole)), manifest, "app:1").about.healthCheck;
  };
  expect(checkOf({ Healthcheck: { Test: ["CMD", "/check"] } })).toEqual({ command: ["/check"] });
  for (const config of [null, {}, { Healthcheck: null }, { Healthcheck: "odd" }])
    expect(checkOf(config)).toBeUndefined();
});
