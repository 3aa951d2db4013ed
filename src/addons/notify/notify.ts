/** Tells people what they want to hear of a fleet, by webhooks that gather. docs/guides/notify.md is its manual. */
import { namespacesIn, namespacesParameter, type Parameter, type Shipped, type Values } from "../shipped.ts";
import { notify as run, type Settings } from "./run.ts";
import { services, urlFault, type Service } from "./services.ts";

const urlHelp: Readonly<Record<Service, string>> = {
  slack: "the URL of an incoming webhook of Slack",
  discord: "the URL of a webhook of Discord",
  mattermost: "the URL of an incoming webhook of Mattermost",
  ntfy: "the URL of a topic of ntfy",
  gotify: "the URL of a Gotify server",
  json: "a URL that takes the messages as JSON",
};

const unitMs: Readonly<Record<string, number>> = { s: 1_000, m: 60_000 };

function spanMs(text = ""): number {
  const [, count, unit = ""] = /^(\d{1,4})([sm])$/i.exec(text.trim()) ?? [];
  return Number(count) * (unitMs[unit.toLowerCase()] ?? NaN);
}

function span(name: string, help: string, usual: string): Parameter {
  const fault = (text: string) =>
    spanMs(text) >= 1_000 && spanMs(text) <= 3_600_000
      ? undefined
      : "expected a time from 1s to 60m, such as 30s";
  return { name, help, default: usual, fault };
}

function token(service: Service, help: string): Parameter {
  const fault = (text: string) =>
    /^[!-~]+$/.test(text.trim()) ? undefined : "expected the token alone: one word of ASCII characters";
  return { name: `${service}-token`, help, secret: true, fault };
}

function settingsOf(values: Values): Settings {
  return {
    receivers: services.flatMap((service) => {
      const url = values[service]?.trim();
      return url === undefined ? [] : { service, url, token: values[`${service}-token`]?.trim() };
    }),
    namespaces: namespacesIn(values),
    gatherMs: spanMs(values["gather"]),
    patienceMs: spanMs(values["patience"]),
  };
}

export const notify: Shipped = {
  name: "notify",
  summary: "reports dead machines and deployments with problems to a chat, ntfy, Gotify or any webhook",
  namespace: "muster",
  parameters: [
    ...services.map((name): Parameter => ({
      name,
      help: urlHelp[name],
      secret: true,
      fault: (text) => urlFault(name, text),
    })),
    token("ntfy", "an access token of ntfy"),
    token("gotify", "the token of an application of Gotify"),
    token("json", "a bearer token for the URL of json"),
    namespacesParameter,
    span("gather", "how long news waits for more news", "10s"),
    span("patience", "how long a trouble, or its end, lasts before it is news", "30s"),
  ],
  fault({ secrets }) {
    const lone = services.find((one) => secrets.includes(`${one}-token`) && !secrets.includes(one));
    if (lone !== undefined) return `${lone}-token needs the URL in ${lone}`;
    return secrets.length > 0
      ? undefined
      : `nobody would be told: give a URL as one of ${services.join(", ")}`;
  },
  // Not exclusive: it has to run when a majority is lost. Two at once would tell everything twice.
  manifest: (_declaring, container) => ({ ...container, api: "read", update: { order: "stop-first" } }),
  hint: ({ self }) =>
    `Each new receiver gets a greeting now. If none comes, muster logs ${self.namespace}/${self.name} says why.`,
  run: (running) => run(running, settingsOf(running.values)),
};
