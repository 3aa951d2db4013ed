import { expect, test } from "bun:test";
import type { Index, Platform } from "./manifest.ts";
import { choosePlatform, platformRank } from "./platform.ts";

function indexOf(...platforms: readonly string[]): Index {
  return {
    manifests: platforms.map((text, at) => ({
      mediaType: "",
      digest: `sha256:${at}`,
      size: 1,
      platform: text === "" ? undefined : parse(text),
    })),
  };
}

function parse(text: string): Platform {
  const [os = "", architecture = "", variant] = text.split("/");
  return { os, architecture, variant };
}

test.each([
  ["linux/amd64", ["linux/arm64", "linux/amd64"], 1],
  ["linux/amd64", ["windows/amd64", "linux/amd64"], 1],
  ["linux/amd64", ["unknown/unknown", "", "linux/amd64"], 2],
  ["linux/amd64", ["linux/amd64", "linux/amd64"], 0],
  ["linux/amd64", ["linux/amd64/v2", "linux/amd64"], 1],
  ["linux/amd64/v3", ["linux/amd64", "linux/amd64/v4", "linux/amd64/v2"], 2],
  ["linux/arm64", ["linux/arm64/v8"], 0],
  ["linux/arm64/v8", ["linux/arm64"], 0],
  ["linux/arm64", ["linux/arm64/v9", "linux/arm64/v8"], 1],
  ["linux/amd64/v3", ["linux/amd64/v3"], 0],
  ["linux/arm64/v8.2", ["linux/arm64", "linux/arm64/v8.3", "linux/arm64/v8.1"], 2],
  ["linux/arm64/v9", ["linux/arm64/v8.6", "linux/arm64/v8.5", "linux/arm64"], 1],
  ["linux/arm64/v9", ["linux/arm64/v8.5", "linux/arm64/v9"], 1],
  ["linux/arm64", ["linux/arm64/8"], 0],
  ["linux/arm64", ["linux/arm64/v8.0"], 0],
  ["linux/arm/v7", ["linux/arm/6", "linux/arm/7"], 1],
  ["linux/arm/v7", ["linux/armel", "linux/armhf"], 1],
  ["linux/arm/v6", ["linux/armhf", "linux/armel"], 1],
  ["linux/arm/v7", ["linux/arm/v5", "linux/arm/v6", "linux/arm/v8"], 1],
  ["linux/arm/v6", ["linux/arm/v7", "linux/arm/v5"], 1],
  ["linux/amd64", ["linux/386", "linux/amd64"], 1],
  ["linux/amd64/v3", ["linux/386", "linux/amd64"], 1],
  ["linux/amd64", ["linux/arm/v7", "linux/386"], 1],
  ["linux/arm64", ["linux/arm/v7", "linux/arm64/v8"], 1],
  ["linux/arm64", ["linux/arm/v6", "linux/arm/v7", "linux/386"], 1],
])("%s chooses from %p the entry at index %d", (wanted, offered, at) => {
  expect(choosePlatform(indexOf(...offered), parse(wanted))?.digest).toBe(`sha256:${at}`);
});

test.each([
  ["linux/amd64", ["linux/arm64"]],
  ["linux/amd64", ["linux/amd64/v2"]],
  ["linux/amd64/v3", ["linux/amd64/v4"]],
  ["linux/arm64/v8.5", ["linux/arm64/v9"]],
  ["linux/386", ["linux/amd64"]],
  ["linux/arm/v7", ["linux/arm64"]],
  ["linux/arm64", ["linux/386"]],
  ["linux/amd64", [""]],
  ["linux/amd64", []],
])("%s matches none of %p", (wanted, offered) => {
  expect(choosePlatform(indexOf(...offered), parse(wanted))).toBeUndefined();
});

test("architecture aliases are recognized", () => {
  const wanted = { os: "linux", architecture: "amd64", variant: undefined };
  expect(platformRank({ ...wanted, architecture: "x86_64" }, wanted)).toBe(0);
  expect(platformRank({ ...wanted, architecture: "aarch64" }, wanted)).toBeUndefined();
});
