// Starts the page: the connection, the views, the routing between them, and the loop that draws them.

import { Accusations } from "./accusations.js";
import { Averages } from "./averages.js";
import { Charts } from "./charts.js";
import { Cluster } from "./cluster.js";
import { ConnectionBanner } from "./connection.js";
import { Controls } from "./controls.js";
import { Dashboard, DASHBOARD_VIEWS } from "./dashboard/dashboard.js";
import { byId, say, set } from "./dom.js";
import { Events } from "./events.js";
import { ExchangeView } from "./exchange.js";
import { Feed } from "./feed.js";
import { Legend } from "./legend.js";
import { Meter } from "./meter.js";
import { Panel } from "./panel.js";
import { Ring } from "./ring.js";
import { currentRoute, href, navigate, watchRoute } from "./route.js";
import { Scenes } from "./scenes.js";
import { SignIn } from "./signin.js";
import { StoryFollower } from "./story.js";
import { bannered, summed } from "./summary.js";
import { startTheme } from "./theme.js";
import { Timeline } from "./timeline.js";
import { World } from "./world.js";
import { WrittenKey } from "./write.js";

/** @typedef {{update(): void, frame?(): void}} Component `update` runs when the world has changed, `frame` in every frame. */

const world = new World();
const meter = new Meter();
const feed = new Feed({
  onPicture(picture, requestMs) {
    const isFirst = !world.known;
    meter.spend(() => world.onPicture(picture, requestMs));
    dashboard.invalidate();
    if (isFirst) showRoute();
  },
  onItem(item) {
    meter.spend(() => world.onItem(item));
    if (item.member) dashboard.onMemberChange(item.member.name);
    if (item.key) dashboard.onStateChange(item.key);
    // A hidden page has no frames, but must still record the story.
    story.poll();
  },
  onConnection: (connection) => world.onConnection(connection),
});
const banner = new ConnectionBanner(world, feed);
new SignIn(() => feed.start());
const dashboard = new Dashboard(world, feed);
const story = new StoryFollower(world);
const cluster = new Cluster(world);
/** The views that draw the world, which the timeline can replay. @type {Record<string, Component>} */
const views = {
  cluster,
  exchange: new ExchangeView(world),
  accusations: new Accusations(world, feed),
  ring: new Ring(world),
  charts: new Charts(world),
};
const panel = new Panel(world, (name) => cluster.focus(name));
/** The components that accompany each of those views. @type {Component[]} */
const shared = [
  new Events(world),
  new Averages(world),
  new WrittenKey(world),
  new Legend(world),
  new Controls(world),
  panel,
  new Scenes(world),
  new Timeline(world),
];

/** The name of the visible view. Empty until it is known whether the server is an agent or the demo. */
let shown = "";
/** The node that the URL selects. @type {string | null} */
let routedNode = null;

/** @param {string} view The name in the URL, which may be empty or unknown. */
function resolveView(view) {
  if (Object.hasOwn(views, view)) return view;
  if (!world.known) return "";
  if (world.demo) return "cluster";
  return DASHBOARD_VIEWS.includes(view) ? view : "members";
}

function showRoute() {
  const { view, params } = currentRoute();
  shown = resolveView(view);
  const isReplayable = Object.hasOwn(views, shown);
  for (const name of [...DASHBOARD_VIEWS, ...Object.keys(views)]) {
    byId(`view-${name}`).hidden = name !== shown;
    set(tab(name), "aria-current", name === shown ? "page" : null);
  }
  for (const id of ["side", "timeline"]) byId(id).hidden = !isReplayable;
  set(document.body, "data-view", shown);
  if (!isReplayable) world.clock.goLive();
  routedNode = isReplayable ? params.get("node") : null;
  world.chooseNode(routedNode);
  panel.update();
  dashboard.show({ view: shown, params });
}

/** @param {string} view */
function tab(view) {
  return /** @type {HTMLElement} */ (document.querySelector(`nav a[href="#${view}"]`));
}

function updateHeader() {
  const [isAgent, { partial }] = [world.known && !world.demo, world.moment];
  say(byId("summary"), summed(world));
  bannered(world);
  tab("members").hidden = !isAgent;
  for (const view of ["services", "changes", "kv"]) tab(view).hidden = !isAgent || partial;
  tab("exchange").hidden = partial;
  // This view compares the observers, and an agent is only one.
  tab("accusations").hidden = !world.demo || partial;
  tab("ring").hidden = !world.ring;
  byId("lab").hidden = !world.demo;
}

/** Records in the URL a node that the user has selected or deselected. */
function routeSelection() {
  if (world.node !== routedNode) navigate(href(shown, { node: world.node }, currentRoute().params));
}

let drawnRevision = -1;
/** @param {number} time */
function draw(time) {
  meter.spend(() => {
    world.tick(time);
    story.frame();
    const components = Object.hasOwn(views, shown) ? [views[shown], ...shared] : [];
    const revision = world.revision + (world.clock.live ? 0 : world.clock.shown);
    if (revision !== drawnRevision) {
      drawnRevision = revision;
      updateHeader();
      for (const component of components) component.update();
    }
    for (const component of [...components, banner, dashboard]) component.frame?.();
  });
  meter.frame();
  requestAnimationFrame(draw);
}

window.addEventListener("keydown", (event) => {
  if (event.key === "Escape") {
    panel.close();
    dashboard.closeDetails(event);
  }
  routeSelection();
});
window.addEventListener("click", routeSelection);
window.setInterval(() => feed.isRefreshing || world.keep(), 1_000);
startTheme(() => (world.revision += 1));
watchRoute(showRoute);
showRoute();
feed.start();
requestAnimationFrame(draw);
