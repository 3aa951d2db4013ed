/** A namespace follows a git repository: docs/guides/gitops.md. */
import type { Running, Shipped, Values } from "../shipped.ts";
import { checkoutMiBMax, exchangeFolder, fetchScript } from "./checkout.ts";
import { run } from "./run.ts";
import { sparseCheckOut } from "./sparse.ts";

const isHttps = (url = ""): boolean => url.startsWith("https:");
const isSsh = (url = ""): boolean => !/^(https?|git):/.test(url);
const hostKeyPattern = /(?:^|\s)((?:ssh|ecdsa)-[\w@.-]+ [A-Za-z0-9+/]{32,}=*)/g;
const expecting = (pattern: RegExp, words: string) => (value: string) =>
  pattern.test(value) ? undefined : `expected ${words}`;

function repositoryFault(url: string): string | undefined {
  if (/^(https?:\/\/[^/]*@|\w+:\/\/[^/@]*:[^/@]*@)|\?/.test(url))
    return "an address is shown to others: give credentials as user= and token=";
  const isUrl = /^(https?|ssh|git):\/\/[\w[]\S*\/\S+$/.test(url) && URL.canParse(url);
  return isUrl || /^\w[\w.-]*@\w[\w.-]*:[^\s:]+$/.test(url)
    ? undefined
    : "expected https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH";
}

/** The variables of `fetchScript`. */
export function fetchVariables({ repository = "", branch, user = "", ca = "", ...rest }: Values): Values {
  const hostKeys = [...(rest["host-key"] ?? "").matchAll(hostKeyPattern)];
  return {
    REPOSITORY: repository,
    REF: branch === undefined ? "HEAD" : `refs/heads/${branch}`,
    // A redirection to another server gets no token.
    ORIGIN: isHttps(repository) ? new URL(repository).origin : "",
    ACCOUNT: user,
    CA: ca,
    HOST_KEYS: hostKeys.map(([, key]) => `repository ${key}`).join("\n"),
  };
}

/** Release 0.2.0 accepted a token with http://. Its stored script would send the token, so the script gets no request. */
export async function refusePlainToken({ client, self, values }: Running): Promise<void> {
  if (!values["repository"]?.startsWith("http:")) return;
  const { containers } = (await client.inspect(self)).spec.template;
  if (containers.some(({ files }) => files.some(({ path }) => path === "/run/secrets/token")))
    throw new Error(
      "the token is not sent over http://: add gitops again with an https:// repository, or with an empty token=",
    );
}

export const gitops: Shipped = {
  name: "gitops",
  summary: "keep a namespace as a git repository declares it",
  namespace: "default",
  parameters: [
    { name: "repository", help: "its address, for HTTPS or ssh", required: true, fault: repositoryFault },
    {
      name: "branch",
      help: "the branch, where it is not the repository's default one",
      fault: expecting(/^[^\s\p{Cc}~^:?*[\\]+$/u, "the name of a branch"),
    },
    {
      name: "path",
      help: "folders or files in it, with commas between them",
      default: ".",
      fault: expecting(/^[^/,][^,]*(,[^/,][^,]*)*$/, "paths from the top of the repository"),
    },
    {
      name: "every",
      help: "the pause between two looks",
      default: "30s",
      fault: expecting(/^[1-9]\d{0,3}[sm]$/, "seconds or minutes, such as 30s or 5m"),
    },
    {
      name: "prune",
      help: "delete deployments that have left the repository",
      default: "true",
      fault: expecting(/^(true|false)$/, "true or false"),
    },
    {
      name: "token",
      help: "for HTTPS: a token or password",
      secret: true,
      fault: expecting(/^\P{Cc}+$/u, "one line"),
    },
    {
      name: "user",
      help: "for HTTPS: the token's user",
      default: "git",
      fault: expecting(/^[^\s:]+$/, "a user's name"),
    },
    {
      name: "ca",
      help: "for HTTPS: the certificate of a private authority, as ca=@FILE",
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
    { name: "git-image", help: "an image with sh, git and ssh", default: "alpine/git:2.49.1" },
  ],
  fault({ values, secrets }) {
    if (!isHttps(values["repository"]) && secrets.includes("token"))
      return "token= needs an address with https://, so that nobody on the way can read it";
    if (!isSsh(values["repository"]))
      return secrets.includes("key") ? "key= is for an address of ssh" : undefined;
    return secrets.includes("key") && values["host-key"]
      ? undefined
      : "an address of ssh needs key= and host-key=";
  },
  // Not exclusive: the store fences a second instance, and this one has to run without a majority to say what helps.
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
        // It keeps nothing, and a shell that is process 1 ignores SIGTERM.
        stopSignal: "SIGKILL",
      },
    ],
  }),
  hint: ({ self }) =>
    `muster gitops ${self.namespace}/${self.name} shows which commit is applied, and what was refused`,
  run(running) {
    const checkOut = sparseCheckOut(running, exchangeFolder);
    return run(running, (signal) => refusePlainToken(running).then(() => checkOut(signal)));
  },
};
