import { expect, test } from "bun:test";
import { withLoadHint } from "./missing-image.ts";

test("image load is suggested for a tag, but not for a digest", () => {
  expect(withLoadHint("wait", "app:1").next).toEndWith("docker save app:1 | muster image load -");
  expect(withLoadHint("wait", "app@sha256:0a")).toEqual({ next: "wait" });
});
