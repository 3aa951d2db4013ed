/**
 * The GitOps add-on, which keeps a namespace in sync with a git repository. Documented in
 * docs/guides/gitops.md.
 */
import { expecting, type RunContext, type Addon, type Values } from "../addon.ts";
import { checkoutMiBMax, exchangeFolder, fetchScript } from "./checkout.ts";
import { run } from "./run.ts";
import { sparseCheckOut } from "./sparse.ts";
import { intervalFault } from "./interval.ts";
import { timeoutDefault } from "./atomic.ts";

const isHttps = (url = ""): boolean => url.startsWith("https:");
const isSsh = (url = ""): boolean => !/^(https?|git):/.test(url);
const hostKeyPattern = /(?:^|\s)((?:ssh|ecdsa)-[\w@.-]+ [A-Za-z0-9+/]{32,}=*)/g;

function repositoryFault(url: string): string | undefined {
  if (/^(https?:\/\/[^/]*@|\w+:\/\/[^/@]*:[^/@]*@)|\?/.test(url))
    return "the URL must not contain credentials or a query, because other users can see it: pass credentials with user= and token=";
  const isUrl = /^(https?|ssh|git):\/\/[\w[]\S*\/\S+$/.test(url) && URL.canParse(url);
  return isUrl || /^\w[\w.-]*@\w[\w.-]*:[^\s:]+$/.test(url)
    ? undefined
    : "expected https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH";
}

/** Returns the environment variables for `fetchScript`. */
export function fetchVariables({ repository = "", branch, user = "", ca = "", ...rest }: Values): Values {
  const hostKeys = [...(rest["host-key"] ?? "").matchAll(hostKeyPattern)];
  return {
    REPOSITORY: repository,
    REF: branch === undefined ? "HEAD" : `refs/heads/${branch}`,
    // The token is limited to this origin, so a redirect to another server does not receive it.
    ORIGIN: isHttps(repository) ? new URL(repository).origin : "",
    ACCOUNT: user,
    CA: ca,
    HOST_KEYS: hostKeys.map(([, key]) => `repository ${key}`).join("\n"),
  };
}

/**
 * Throws if a token would be sent over http://. A stored deployment may have both, and its sidecar script would
 * send the token unencrypted.
 */
export async function refusePlainToken({ client, self, values }: RunContext): Promise<void> {
  if (!values["repository"]?.startsWith("http:")) return;
  const { containers } = (await client.inspect(self)).spec.template;
  if (containers.some(({ files }) => files.some(({ path }) => path === "/run/secrets/token")))
    throw new Error(
      "refusing to send the token over unencrypted http://: run muster add gitops again with an https:// repository, or remove the token by passing token= with no value",
    );
}

export const gitops: Addon = {
  name: "gitops",
  summary: "keeps a namespace in sync with a git repository",
  namespace: "default",
  namesServer: () => true,
  parameters: [
    { name: "repository", help: "repository URL, for HTTPS or ssh", required: true, fault: repositoryFault },
    {
      name: "branch",
      help: "branch to follow, instead of the repository's default branch",
      fault: expecting(/^[^\s\p{Cc}~^:?*[\\]+$/u, "a branch name"),
    },
    {
      name: "path",
      help: "folders or files in the repository, comma-separated",
      default: ".",
      fault: expecting(/^[^/,][^,]*(,[^/,][^,]*)*$/, "paths relative to the repository root"),
    },
    {
      name: "every",
      help: "polling interval",
      default: "30s",
      fault: intervalFault,
    },
    {
      name: "prune",
      help: "delete deployments that are removed from the repository",
      default: "true",
      fault: expecting(/^(true|false)$/, "true or false"),
    },
    {
      name: "atomic",
      help: "true undoes the whole commit if a part of it fails",
      fault: expecting(/^(true|false)$/, "true or false"),
    },
    {
      name: "timeout",
      help: `with atomic=true: how long a commit may take to run, instead of ${timeoutDefault}`,
      fault: intervalFault,
    },
    {
      name: "token",
      help: "for HTTPS: a token or password",
      secret: true,
      fault: expecting(/^\P{Cc}+$/u, "one line"),
    },
    {
      name: "user",
      help: "for HTTPS: the user name for the token",
      default: "git",
      fault: expecting(/^[^\s:]+$/, "a user name"),
    },
    {
      name: "ca",
      help: "for HTTPS: the certificate of a private CA, as ca=@FILE",
      fault: expecting(/-----BEGIN CERTIFICATE-----/, "certificates in PEM"),
    },
    {
      name: "key",
      help: "for ssh: a private key without a passphrase, as key=@FILE",
      secret: true,
      fault: expecting(/^-----BEGIN [A-Z ]*PRIVATE KEY-----/, "a private key; key=@FILE reads a file"),
    },
    {
      name: "host-key",
      help: "for ssh: the server's public keys, as ssh-keyscan prints them",
      fault: expecting(new RegExp(hostKeyPattern.source), "a line such as ssh-ed25519 AAAA..."),
    },
    { name: "git-image", help: "an image with sh, git and ssh", default: "alpine/git:2.54.0" },
  ],
  fault({ values, secrets }) {
    if (!isHttps(values["repository"]) && secrets.includes("token"))
      return "token= requires an https:// URL, so that it is encrypted in transit";
    if (!isSsh(values["repository"])) return secrets.includes("key") ? "key= requires an ssh URL" : undefined;
    return secrets.includes("key") && values["host-key"]
      ? undefined
      : "an ssh URL requires key= and host-key=";
  },
  // The deployment is not `exclusive`, for two reasons. A compare-and-set in the store already stops a second
  // instance from applying an older commit. Also, an exclusive replica stops when its cohort loses quorum,
  // but the add-on must keep running to tell the user how to recover.
  manifest: ({ values }, { files, ...container }) => ({
    api: "namespace",
    sharedMemory: `${checkoutMiBMax}Mi`,
    update: { order: "stop-first" },
    containers: [
      { ...container, name: "gitops" },
      {
        ...container,
        name: "git",
        image: values["git-image"],
        entrypoint: ["sh", "-c", fetchScript],
        command: [],
        env: { ...fetchVariables(values), HOME: "/git", EXCHANGE: exchangeFolder, SECRETS: "/run/secrets" },
        files,
        mounts: [`tmpfs:/git:${checkoutMiBMax}Mi`],
        // The sidecar has no state to save, and a shell that runs as PID 1 ignores SIGTERM.
        stopSignal: "SIGKILL",
      },
    ],
  }),
  hint: ({ self }) => `muster gitops ${self.namespace}/${self.name} shows the applied commit and any errors`,
  run(running) {
    const checkOut = sparseCheckOut(running, exchangeFolder);
    return run(running, (signal) => refusePlainToken(running).then(() => checkOut(signal)));
  },
};
