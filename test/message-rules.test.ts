/**
 * Code branches on codes, and never on the text of Muster's own messages. These rules find the usual forms of such
 * a branch by patterns. Each exception names its file, and must still be needed.
 */
import { expect, test } from "bun:test";
import { code, isTest, linesWith } from "./tree.ts";

const shipped = code.filter(
  (path) => /^src\/(?!model\/causes\/)/.test(path) && !isTest(path) && !path.includes("/testing/"),
);

const message = String.raw`(?:\w*(?:[mM]essage|[cC]ause|[rR]eason|[dD]etail|[pP]roblem|[rR]efusal|[fF]ailure)|lastEnd|why|what|headline|fault|note|next|(?:errorMessage|format(?:Cause|Reason))\(\w+\)|String\(error\))`;
const sentence = String.raw`["\`][^"\`]*(?:[a-z] [a-z$]| [a-z]+ )`;
const textMatch = new RegExp(
  String.raw`^(?!\s*(?://|/?\*)).*(?:${[
    String.raw`\b${message}\??\.(?:includes|startsWith|endsWith|indexOf|search|match|matchAll)\(`,
    String.raw`\b${message}\??\.(?:replace|split)\((?:$|/)`,
    String.raw`\.(?:test|exec)\([\w.?]*\b${message}[ )]`,
    String.raw`\.(?:includes|startsWith|endsWith)\((?:${sentence}|causeText)`,
    String.raw`\b${message} [!=]== (?:${sentence}|[a-z]\w*(?:Cause|Reason|Message|Text)\b)`,
    String.raw`/[^/ ][^/]*[a-z] [a-z][^/]*/[a-z]*\.(?:test|exec)\(`,
  ].join("|")})`,
);

/** Returns the lines that match outside the excepted files, and the exceptions without a match. */
function breachesOf(pattern: RegExp, exceptions: readonly string[]): readonly string[] {
  const paths = exceptions.map((path) => `src/${path}`);
  return [
    ...linesWith(
      shipped.filter((path) => !paths.includes(path)),
      pattern,
    ),
    ...paths
      .filter((path) => linesWith([path], pattern).length === 0)
      .map((path) => `${path} needs no exception`),
  ];
}

test.each([
  'if (error.message.includes("busy")) retry();',
  'errorMessage(error).startsWith("timeout")',
  "/killed/.test(event.cause)",
  "/^restart of /.exec(text)",
  'text.endsWith(" is dead")',
  'lastEnd === "exited with 0"',
  "one.message !== moveCause",
  'cause === causeText("ready")',
])("the rule finds %s", (line) => {
  expect(line).toMatch(textMatch);
});

test("only the parser of causes matches the text of Muster's messages", () => {
  const exceptions = [
    // Text from another program, a library or the kernel, which has no code.
    "adapters/images/registry/credential-helper.ts",
    "adapters/images/registry/registry-client.ts",
    "adapters/replicated-disks/qemu/daemon-start.ts",
    "adapters/replicated-disks/qemu/image/ext4.ts",
    "adapters/replicated-disks/qemu/image/volume-content.ts",
    "adapters/runtimes/containerd/client.ts",
    "adapters/runtimes/containerd/containerd-runtime.ts",
    "adapters/runtimes/docker/docker-daemon.ts",
    "adapters/runtimes/failed-exec-session.ts",
    "adapters/runtimes/monitored/runtime-failure.ts",
    "adapters/runtimes/oci/exec.ts",
    "adapters/runtimes/oci/machine.ts",
    "adapters/runtimes/oci/oci-runtime.ts",
    "adapters/runtimes/vm/guest/boot-failure.ts",
    "adapters/runtimes/vm/host/qemu-launcher.ts",
    "adapters/runtimes/wasm/runner/failure.ts",
    "adapters/transports/tls/websocket/connect-error.ts",
    "addons/backup/restic/damage.ts",
    "addons/backup/restic/vanished-files.ts",
    "addons/gitops/checkout.ts",
    "addons/ingress/haproxy/master.ts",
    "applying/prune-guard.ts",
    "cli/run-cli.ts",
    "client/ssh/forwarding.ts",
    "client/ssh/ssh-failures.ts",
    "doctor/examine.ts",
    "doctor/gather.ts",
    "doctor/network-findings.ts",
    "manifest/yaml/documents.ts",
    "node/start-problem.ts",
    // A check that a text already contains a name or another text, which holds for any wording.
    "addons/gitops/round.ts",
    "addons/ui/terminal/screens/deployment.ts",
    "addons/ui/terminal/screens/frame.ts",
    "addons/ui/web/app.tsx",
    "applying/batch-writes.ts",
    "client/ingress/problems.ts",
    "manifest/compose/files/report.ts",
    // Quoting and capital letters.
    "adapters/system/line-logger.ts",
    "addons/ui/web/sentences.ts",
    "manifest/manifest-text.ts",
    // The display of a hint or a note that 0.3.0 sends or stores without a code.
    "addons/gitops/status.ts",
    "client/connection/host-flag-hints.ts",
    "client/ssh/remote-muster.ts",
    // The reason for plain traffic, which 0.5.0 reports only as text.
    "cli/machine/nodes/upgrade/plain-traffic.ts",
    // The error of a peer's handler, which the transport carries only as text.
    "wire/encoding/wire-error.ts",
    // Removes a refusal's claim that nothing changed, which holds only for its own attempt.
    "model/problems/problem.ts",
  ];
  expect(breachesOf(textMatch, exceptions), "Use isCause, findCause or an error's code.").toEqual([]);
});

test("asCause accepts only stored text, and errors that 0.3.0 stores without a prefix", () => {
  const exceptions = [
    // Text from a peer, from disk or from the replicated state.
    "adapters/runtimes/monitored/container-status.ts",
    "core/cohort/jobs/joined-runs.ts",
    "core/cohort/jobs/progress.ts",
    "core/cohort/jobs/tries.ts",
    "core/cohort/storage/secondary-watch.ts",
    "node/bootstrap/bootstrap-messages.ts",
    "wire/schemas/scalars.ts",
    "wire/schemas/version-order.ts",
    // An error as a probe's result, which the fixed patterns of redaction hide.
    "adapters/probers/network-prober.ts",
    "node/promises/instances/probes.ts",
    "node/promises/instances/steps.ts",
    // An error as a node's refusal.
    "node/cohorts/peer-calls.ts",
    "node/csi/placement.ts",
    "node/promises/admission/image-prepull.ts",
  ];
  expect(breachesOf(/^(?!import).*\basCause[()]/, exceptions), "Add a row to the table of causes.").toEqual(
    [],
  );
});
