import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "bun:test";
import { copiesFinding } from "./copies-finding.ts";

test("a missing program of replicated volumes is a warning only on a machine with a copy", () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-doctor-"));
  const missing = [{ what: "nbdfuse", packages: ["libnbd-bin", "fuse3"] }];
  try {
    expect(copiesFinding(missing, directory)).toMatchObject({
      status: "ok",
      detail: "optional; replicated volumes need nbdfuse (Debian: libnbd-bin and fuse3)",
    });
    mkdirSync(join(directory, "copies/db-0"), { recursive: true });
    expect(copiesFinding(missing, directory).status).toBe("warning");
    expect(copiesFinding([], directory).status).toBe("ok");
  } finally {
    rmSync(directory, { recursive: true });
  }
});
