/** The API server for the pods of one namespace. The server also gives running workloads their tokens. */
import { randomBytes } from "node:crypto";
import { manualCommand } from "../../../model/problems/advice-text.ts";
import { hasCode } from "../../../model/problems/problem.ts";
import { caOf, type PodCredentials } from "../../../kubernetes/pod-api/tokens.ts";
import { podApiOf } from "../../../kubernetes/objects/compatibility.ts";
import { ObjectIndex } from "../../../kubernetes/translate/object-index.ts";
import type { NamespaceSnapshot } from "../../../kubernetes/objects/snapshot.ts";
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { ProblemReporter } from "../../../client/problem-reporter.ts";
import { sleep } from "../../../client/sleep.ts";
import { reconcile } from "../../../kubernetes/objects/reconcile.ts";
import { ensureCredentials, publishCredentials } from "../../../kubernetes/pod-api/credentials.ts";
import { apiHostOf } from "../../../kubernetes/translate/pod/service-account.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { signedByNewCa } from "../../tokens/self-signed.ts";
import { serveApi, type ApiServer, type ApiServerOptions } from "../api-server.ts";
import type { Credential } from "../sessions.ts";
import { Permissions } from "./permissions.ts";
import { podRouter } from "./pod-router.ts";

const pollMs = 10_000;

interface PodServerOptions extends Pick<ApiServerOptions, "listen" | "log"> {
  readonly namespace: string;
  readonly aliases: readonly string[];
}

/** `ended` rejects if the server can no longer work. */
export async function servePods(
  client: MusterClient,
  { namespace, aliases, listen, log }: PodServerOptions,
): Promise<ApiServer & { readonly ended: Promise<void> }> {
  const { key, certificate, ca } = signedByNewCa("kubernetes", apiHostOf(namespace), ...aliases);
  const credentials = await ensureCredentials(client, namespace, {
    tlsKey: key,
    certificate: certificate + ca,
    editorKey: randomBytes(32).toString("hex"),
    operatorKey: randomBytes(32).toString("hex"),
  });
  if (caOf(credentials) === credentials.certificate)
    log(
      `the certificate is self-signed, which Erlang and Elixir reject; to renew it, see ${manualCommand("reference/kubernetes-pod-api")}`,
    );
  // Reads must also work while the store has no majority. The loop below tries again.
  await Promise.allSettled([publishCredentials(client, namespace, credentials)]);
  const permissions = new Permissions(client, namespace, credentials);
  // All pods share one cache, which has an editor's permissions.
  const editor = client.asEditorOf(namespace);
  const self = await editor.self();
  const credential: Credential = { client: editor, confirm: async () => self, acquireSlot: () => () => {} };
  const server = serveApi({
    listen: { ...listen, tls: { key: credentials.tlsKey, cert: credentials.certificate } },
    authenticate: () => credential,
    route: podRouter(client, permissions),
    log,
  });

  /** Reconciles at the start and when a workload gains a role, because other writers do not read ClusterRoles. */
  async function distributeTokens(signal: AbortSignal): Promise<void> {
    const reporter = new ProblemReporter(client, { signal, log });
    for (let done: ReadonlySet<unknown> | undefined; !signal.aborted; await sleep(pollMs, signal)) {
      try {
        const { own, clusterObjects } = await permissions.read();
        const waiting = awaitingTokens(own, clusterObjects, credentials);
        if (done === undefined || !waiting.isSubsetOf(done)) {
          await publishCredentials(client, namespace, credentials);
          await reconcile(client, namespace, clusterObjects);
        }
        done = waiting;
        reporter.report([]);
      } catch (error) {
        // An agent whose disk has failed refuses all requests. Pods must then connect to the other replica.
        if (hasCode(error, "internal")) await client.deployments(namespace);
        reporter.report([
          { id: "tokens", message: `some pods may lack their token: ${errorMessage(error)}` },
        ]);
      }
    }
  }
  const stopped = new AbortController();
  const distributing = distributeTokens(stopped.signal);
  return {
    port: server.port,
    ended: distributing,
    stop() {
      stopped.abort();
      return server.stop().finally(() => Promise.allSettled([distributing]));
    },
  };
}

/** Returns the names of the running workloads that a reconciliation would give a token. */
function awaitingTokens(
  snapshot: NamespaceSnapshot,
  clusterObjects: readonly KubernetesObject[],
  credentials: PodCredentials,
): ReadonlySet<string> {
  const objects = [...snapshot.objects.map(({ object }) => object), ...clusterObjects];
  const podApi = { ...podApiOf(snapshot, objects), credentials };
  const { workloads } = new ObjectIndex(objects, [], {
    podApi,
    isStored: () => true,
  });
  return new Set(
    workloads.flatMap(({ name, hasToken }) => (hasToken && podApi.running.get(name) === false ? name : [])),
  );
}
