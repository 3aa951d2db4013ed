import { expect, test } from "bun:test";
import { durationMsOf, toManifestSize } from "./amounts.ts";

test("all size units are powers of 1024", () => {
  const sizes = {
    "64m": "64Mi",
    "64MB": "64Mi",
    "1gb": "1Gi",
    "1.5g": "1536Mi",
    "64 m": "64Mi",
    "2048": "2Ki",
    "1k": "1Ki",
    "64MiB": "64Mi",
  };
  for (const [written, meant] of Object.entries(sizes))
    expect(toManifestSize(written)).toEqual({ ok: true, value: meant });
  for (const wrong of ["", "m", "64x", "-1", "1,5g", "64mm"]) expect(toManifestSize(wrong).ok).toBe(false);
});

test("durations require units, which can be combined", () => {
  const spans = { "10s": 10_000, "1m30s": 90_000, "1.5s": 1_500, "500ms": 500, "2h": 7_200_000, "0": 0 };
  for (const [written, meant] of Object.entries(spans))
    expect(durationMsOf(written)).toEqual({ ok: true, value: meant });
  for (const wrong of ["", "10", "10sec", "1m 30s", "-5s"]) expect(durationMsOf(wrong).ok).toBe(false);
});
