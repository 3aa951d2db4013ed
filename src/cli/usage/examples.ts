import { findAddOn } from "../addons/add-on-names.ts";
import { manualCommand } from "../../model/problems/advice-text.ts";

/**
 * The example command lines at the end of each command's help. A test checks each example against the
 * command's flags.
 */
export const examples: Readonly<Record<string, readonly string[]>> = {
  up: [
    "muster up --detach",
    "muster up --join 10.0.0.1:7440 --invite-file /etc/muster/invite",
    "muster up --zone rack2 --label disk=ssd --memory 12Gi",
    "muster up --detach --restore fleet.backup --passphrase-file /root/passphrase",
    "muster up --show-config",
  ],
  down: ["muster down", "muster down --keep", "muster down --forget"],
  add: [
    "muster add",
    "muster add ingress mail=you@example.org",
    "muster add tasks token=@token port=8000",
    "muster add tasks token=@token --name batch -n shop --manifest",
  ],
  remove: ["muster remove tasks", "muster remove shop/batch --data"],
  gitops: [
    "muster gitops -n shop",
    "muster gitops shop/gitops --json",
    "muster gitops pause -n shop",
    "muster gitops resume -n shop",
  ],
  "ingress release": ["muster ingress release shop.example.org www.example.org"],
  "ingress password": ["muster ingress password ann", "muster ingress password --compose ann < FILE"],
  ingress: ["muster ingress", "muster ingress shop.example.org", "muster ingress -n shop --json"],
  "ingress certificate": [
    "muster ingress certificate shop.example.org < shop.pem",
    "muster ingress certificate shop.example.org --remove",
    "muster ingress certificate shop.example.org --renew",
  ],
  status: ["muster status", "muster status --json"],
  lock: [
    "muster lock migrate -- ./migrate.sh",
    "muster lock -n shop web/leader -- /bin/lead",
    "muster lock --no-wait nightly -- ./report.sh",
  ],
  whoami: ["muster whoami", "muster whoami --json"],
  context: [
    "muster context add prod ssh://ann@n1 ssh://ann@n2 ssh://ann@n3",
    "muster context use prod",
    "muster context ls",
    "muster context rm prod",
  ],
  invite: [
    "muster invite",
    "muster invite --ttl 10m --token > invite",
    "muster invite --reusable",
    "muster invite --cloud-init --installed -- --zone a",
    "muster invite ls",
    "muster invite rm 1a2b3c4d",
  ],
  nodes: ["muster nodes", "muster nodes --json"],
  net: ["muster net", "muster net --node --json", "muster net trace web/1 db --port 5432"],
  node: [
    "muster node add --new-fleet root@n1",
    "muster node add root@n2 pi@n3:2222 -- --zone home",
    "muster node upgrade --package muster.deb root@n1 root@n2",
    "muster node drain n2",
    "muster node uncordon n2",
    "muster node label n2 disk=ssd rack-",
    "muster node taint n3 gpu",
    "muster node forget n3 --yes",
  ],
  namespace: [
    "muster namespace ls",
    "muster namespace close shop",
    "muster namespace open shop",
    "muster namespace quota shop --cpu 4 --memory 8Gi --replicas 20",
  ],
  resolve: [
    "muster resolve web",
    "muster resolve web.shop",
    "muster resolve _5432._tcp.db",
    "muster resolve -n shop 2.web --json",
  ],
  access: [
    "muster access add ann --role viewer -A",
    "muster access add bob --role editor -n shop -n blog",
    "muster access add ci --role deployer -n shop --token --expires 90d",
    "muster access ls",
    "muster access rm ann",
  ],
  backup: [
    "muster backup fleet.backup --passphrase-file /root/passphrase --force",
    "muster backup - --passphrase-file /root/passphrase | ssh vault 'cat > fleet.backup'",
  ],
  run: [
    "muster run nginx:1.27 --name web -p 8080:80 --replicas 3 --wait",
    "muster run busybox -e GREETING=hello -- sh -c 'echo $GREETING; sleep 60'",
    "muster run --rm -it busybox sh",
    "muster run --from wiki -- php update.php",
    "muster run nginx:1.27 -p 8080:80 --manifest > web.yaml",
    "muster run postgres:17 --name db --alias my_db --allow shop/web --allow 'blog/*'",
    "muster run postgres:17 --secret pw:/run/secrets/pw -e POSTGRES_PASSWORD_FILE=/run/secrets/pw",
    "muster run registry.example.com/shop:3 --after db=ready --after migrate=ended",
    "muster run postgres:17 --name db --constraint disk=ssd --constraint runs!=cache --prefer zone=a",
    "muster run redis:7 -v data:/data --user 999 --cap-drop ALL --read-only --memory 256Mi",
  ],
  apply: [
    "muster apply -f web.yaml --wait",
    "muster apply -f web.yaml --pull always",
    "muster apply -f compose.yaml --build",
    "muster apply -f deployments/",
    "muster apply -f - < web.yaml",
    "muster apply -f docker-compose.yml --env-file production.env --profile backup",
    "muster apply -f docker-compose.yml --prune --wait",
  ],
  runs: ["muster runs", "muster runs nightly", "muster runs begin nightly --wait", "muster runs end nightly"],
  rollout: [
    "muster rollout status web",
    "muster rollout history web",
    "muster rollout undo web --to 3 --wait",
    "muster rollout undo --application shop --wait",
    "muster rollout pause web",
    "muster rollout resume web --wait",
  ],
  plan: [
    "muster plan -f web.yaml",
    "muster plan -f docker-compose.yml",
    "muster plan -f deployments/ && echo nothing to do",
  ],
  manifest: [
    "muster manifest -f docker-compose.yml > shop.yaml",
    "muster manifest -f docker-compose.yml --seal > shop.yaml",
  ],
  compose: ["muster compose config", "muster compose config -f docker-compose.yml --services"],
  explain: [
    "muster explain",
    "muster explain spec.containers.resources",
    "muster explain -r",
    "muster explain --schema > .muster.schema.json",
  ],
  ps: ["muster ps", "muster ps -A --json"],
  inspect: [
    "muster inspect web",
    "muster inspect shop/web --json",
    "muster inspect web --manifest > web.yaml",
  ],
  scale: ["muster scale web 5 --wait", "muster scale shop/web 0"],
  logs: ["muster logs web -f", "muster logs web/2 --tail 20 -t", "muster logs --all -n shop -f"],
  exec: ["muster exec -it web -- sh", "muster exec web/2 -e DEBUG=1 -- env"],
  attach: ["muster attach web/0"],
  cp: ["muster cp web/0:/etc/hostname .", "muster cp site/ web/0:/srv/"],
  "port-forward": ["muster port-forward web 8080:80", "muster port-forward shop/db/0 :5432"],
  kubectl: ["muster kubectl get pods", "muster kubectl --run helm install shop ./chart", "muster kubectl"],
  stats: ["muster stats web"],
  top: ["muster top"],
  ui: ["muster ui", "muster ui -n shop", "muster ui --lines", "muster ui --web"],
  doctor: ["muster doctor"],
  vm: ["muster vm prepare", "muster vm prepare --kernel ./linux-image.deb"],
  audit: ["muster audit --since 1d", "muster audit --user ci -n shop"],
  events: [
    "muster events -f",
    "muster events web",
    "muster events web --timeline",
    "muster events web -f --json",
    "muster events web --verify",
  ],
  promises: ["muster promises", "muster promises --node"],
  cohort: ["muster cohort show web"],
  recover: ["muster recover --lost-are-off", "muster recover web", "muster recover db --may-run-twice"],
  restart: [
    "muster restart web --wait",
    "muster restart web --pull always",
    "muster restart web/2",
    "muster restart web/2 -c proxy",
    "muster restart --all -n shop",
  ],
  stop: ["muster stop web --wait", "muster stop --all -n shop"],
  secret: [
    "muster secret set db-password < password.txt",
    "muster secret set -n shop --env-file <(sops -d prod.env)",
    "muster secret ls",
    "muster secret undo db-password --wait",
  ],
  config: ["muster config set web.conf nginx.conf --wait", "muster config get web.conf"],
  image: [
    "muster image pull nginx:1.27",
    "docker save app:1 | muster image load -n shop -",
    "muster image save app:1 -o app.tar",
    "muster image push app:1 registry.example/team/app:1",
    "muster image prune --all",
    "muster image prune --loaded",
  ],
  store: [
    "muster store set web colour blue",
    "muster store get web colour",
    "muster store set web key.pem --secret --file key.pem",
    "muster store ls",
  ],
  document: [
    "muster document ls",
    "muster document get shop/ConfigMap.web",
    "muster document rm shop/ConfigMap.web",
  ],
  volume: [
    "muster volume ls",
    "muster volume snapshot db --name before-upgrade",
    "muster volume ls --snapshots",
    "muster volume restore db --backup latest",
    "muster volume restore db@before-upgrade",
    "muster volume clone db@before-upgrade staging/db",
    "muster volume clone --all shop staging",
    "muster volume clone db yesterday --backup latest --path data/contract.pdf",
    "muster volume import shop/volume:db ./db",
    "muster volume export shop/volume:db ./db-copy",
    "muster volume rm db@before-upgrade",
    "muster volume move db --to n2",
    "muster volume verify db",
    "muster volume rm db/data --node n2",
    "muster volume forget db n1",
  ],
  delete: [
    "muster delete web --wait --timeout 2m",
    "muster delete -f k8s/",
    "muster delete --all -n shop --yes",
    "muster delete --all --volumes -n pr-12",
  ],
  install: [
    "muster install --dry-run",
    "muster install",
    "muster install -- --join 10.0.0.1:7440 --invite-file /etc/muster/invite",
  ],
  uninstall: ["muster uninstall"],
  completion: [
    'eval "$(muster completion bash)"',
    'muster completion zsh > "${fpath[1]}/_muster"',
    "muster completion fish > ~/.config/fish/completions/muster.fish",
  ],
  manual: ["muster manual", `${manualCommand("guides/troubleshooting")} | less`],
  lab: ["muster lab up 3", "muster lab exec n1 -- muster ps", "muster lab kill n2", "muster lab down"],
  chaos: ["muster chaos web", "muster chaos web --kill majority --rounds 3"],
};

/** Formats a command's examples. `muster add ADD-ON --help` shows only the examples of that add-on. */
export function formatExamples(command: string, firstArgument?: string): string {
  const addOn = command === "add" ? findAddOn(firstArgument) : undefined;
  const lines = (examples[command] ?? []).filter(
    (line) => addOn === undefined || findAddOn(line.split(" ")[2]) === addOn,
  );
  return lines.length === 0 ? "" : `\nExamples:\n${lines.map((line) => `  ${line}\n`).join("")}`;
}

export const rootHelp = `
Examples:
  muster up --detach                        create a fleet on this machine
  muster run nginx:1.27 --name web --wait   run a web server
  muster ps                                 list the deployments
  muster <command> --help                   show the options and examples of a command

Exit codes: 0 success, 1 rejected or failed, 2 usage error, 3 agent unreachable, 4 timed out, 5 plan found changes, 130 interrupted.
`;
