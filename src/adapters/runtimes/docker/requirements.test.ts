import { expect, test } from "bun:test";
import { missingForDocker } from "./requirements.ts";

test("a dynamically linked busybox does not satisfy the runtime docker", () => {
  const dynamic = "/bin/sh";
  expect(missingForDocker(import.meta.path, dynamic)).toMatchObject([
    { providedBy: { package: "busybox-static" } },
  ]);
});
