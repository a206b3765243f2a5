// The tracker's page: asks the API each second while somebody looks, and draws what it says. Text from
// outside is only ever set as text.
'use strict';

const kAskEvery = 1000;
const kAskAgainAfter = 3000; // where the tracker did not answer
const kColumns = 64;
const kMaxLeft = 200; // peers that have left and are still drawn
const kMaxHosts = 200; // rows of the host table
const kMaxContents = 200; // rows of their table
const kMaxUnfolded = 5; // idle swarms without a name; more of them become one line
const kHostNamesMaxAge = 10000; // a swarm's view reloads the host list less often, since it can be large
const kShownStall = 60; // seconds without progress, from which a rollout is flagged
const kLabelWidth = 150; // of a picture's line, where there is room for it

const element = (id) => document.getElementById(id);
const style = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

let shown = null; // the id of the swarm that is shown; null: the list
let last = null; // what was drawn last, to draw again when the window changes
let members = new Map(); // of the swarm that is shown, by id; those that left too
let hostNames = new Map(); // by IP:PORT, and by IP
let hostNamesTime = -Infinity;
let showsUnnamed = false;
let showsVersions = false;
let timer = 0;
let asking = 0; // the number of the last question: an answer to an earlier one is dropped

// ---- words ----

function scaled(number, step, units) {
  let unit = 0;
  while (number >= step && unit < units.length - 1) {
    number /= step;
    ++unit;
  }
  const digits = number >= 100 || unit === 0 ? 0 : number >= 10 ? 1 : 2;
  return `${number.toFixed(digits)} ${units[unit]}`;
}

const bytesText = (bytes) => scaled(bytes, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB']);
const rateText = (rate) => scaled(rate, 1000, ['B/s', 'kB/s', 'MB/s', 'GB/s']);

function timeText(seconds) {
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${Math.round(seconds % 60)} s`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h ${Math.round(seconds / 60) % 60} min`;
  return `${Math.floor(seconds / 86400)} days`;
}

// As in `p2p list`, in the browser's time zone.
function dateText(unixTime) {
  const date = new Date(1000 * unixTime);
  return new Date(date - 60000 * date.getTimezoneOffset()).toISOString().slice(0, 19).replace('T', ' ');
}

// Never 100 % before all is there.
const percentText = (share) => share === null ? 'unknown' : `${share >= 1 ? 100 : Math.min(99, Math.floor(share * 100))} %`;
const titleOf = (swarm) => swarm.name || `swarm ${swarm.id.slice(0, 8)}`;
const count = (number, one, many) => `${number.toLocaleString('en')} ${number === 1 ? one : many}`;

function limitText(swarm) {
  if (!swarm.limit || swarm.fetching === 0) return '';
  return `${Math.min(100, Math.round(100 * swarm.down / swarm.limit))} %`;
}

// ---- elements ----

function make(name, text, className) {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  if (className) made.className = className;
  return made;
}

// Only where it changed: what is selected or read aloud stays.
function setText(of, text) {
  if (of.textContent !== text) of.textContent = text;
}

function makeShare() {
  const share = make('div', undefined, 'share');
  const track = make('i');
  track.append(make('b'));
  share.append(track, make('span'));
  return share;
}

function setShare(share, part) {
  share.querySelector('b').style.width = `${100 * (part || 0)}%`;
  setText(share.querySelector('span'), percentText(part));
}

// Rows by key, in this order; those of other keys go.
function syncRows(body, keys, makeRow) {
  const rows = new Map([...body.children].map((row) => [row.dataset.key, row]));
  keys.forEach((key, i) => {
    let row = rows.get(key);
    rows.delete(key);
    if (!row) {
      row = makeRow(key);
      row.dataset.key = key;
    }
    if (body.children[i] !== row) body.insertBefore(row, body.children[i] || null);
  });
  for (const row of rows.values()) row.remove();
}

function cell(row, name, className) {
  const made = make('td', undefined, className);
  if (name) made.dataset.name = name;
  row.append(made);
  return made;
}

// ---- pictures ----

// Clears each canvas at the screen's resolution; null for one that is not shown. All sizes are read
// first, since a read after a change makes the browser lay out the whole page again.
function brushes(canvases) {
  const scale = window.devicePixelRatio || 1;
  return [...canvases].map((canvas) => [canvas, canvas.clientWidth, canvas.clientHeight]).map(([canvas, width, height]) => {
    if (width === 0 || height === 0) return null;
    const [across, down] = [Math.round(width * scale), Math.round(height * scale)];
    if (canvas.width !== across) canvas.width = across;
    if (canvas.height !== down) canvas.height = down;
    const context = canvas.getContext('2d');
    context.setTransform(scale, 0, 0, scale, 0, 0);
    context.clearRect(0, 0, across, down);
    return { context, width, height };
  });
}

function drawCurve(area, points, withAxes) {
  if (!area) return;
  const { context, width, height } = area;
  const left = withAxes ? 44 : 1, right = withAxes ? 12 : 1;
  const top = withAxes ? 12 : 2, bottom = withAxes ? 24 : 2;
  const span = Math.max(points.length ? points[points.length - 1][0] : 0, 1);
  const x = (seconds) => left + seconds / span * (width - left - right);
  const y = (share) => height - bottom - share * (height - top - bottom);
  if (withAxes) {
    context.font = '12px system-ui, sans-serif';
    context.fillStyle = style('--soft');
    context.strokeStyle = style('--line');
    context.lineWidth = 1;
    for (const share of [0, 0.5, 1]) {
      context.textAlign = 'right';
      context.textBaseline = 'middle';
      context.fillText(`${100 * share} %`, left - 6, y(share));
      context.beginPath();
      context.moveTo(left, y(share));
      context.lineTo(width - right, y(share));
      context.stroke();
    }
    context.textBaseline = 'alphabetic';
    context.textAlign = 'left';
    context.fillText('0 s', left, height - 7);
    context.textAlign = 'right';
    if (points.length > 1) context.fillText(timeText(span), width - right, height - 7);
  }
  if (points.length === 0) return;
  const colour = style('--full');
  context.beginPath();
  points.forEach(([seconds, share], i) => i ? context.lineTo(x(seconds), y(share)) : context.moveTo(x(seconds), y(share)));
  context.strokeStyle = colour;
  context.lineWidth = 2;
  context.lineJoin = 'round';
  context.stroke();
  context.lineTo(x(points[points.length - 1][0]), y(0));
  context.lineTo(x(points[0][0]), y(0));
  context.globalAlpha = 0.15;
  context.fillStyle = colour;
  context.fill();
  context.globalAlpha = 1;
  if (points.length === 1) {
    context.beginPath();
    context.arc(x(points[0][0]), y(points[0][1]), 2.5, 0, 7);
    context.fill();
  }
}

function lineHeight(lines) {
  if (lines <= 24) return 18;
  if (lines <= 80) return 8;
  return 4;
}

// A canvas squeezes long text until it is unreadable. The end of a name stays, since generated names differ there.
function labelOf(peer) {
  const name = hostOf(peer);
  return name.length > 21 ? `${name.slice(0, 12)}\u2026${name.slice(-8)}` : name || peer.endpoint;
}

function drawPicture(canvas, rows, chunks) {
  const tall = lineHeight(rows.length);
  canvas.style.height = `${Math.max(rows.length, 1) * tall + 16}px`;
  const [area] = brushes([canvas]);
  if (!area) return;
  const { context, width } = area;
  const labelled = tall >= 18 && width > 520;
  const left = labelled ? kLabelWidth + 16 : 8;
  const columns = Math.min(kColumns, chunks || kColumns);
  const step = (width - left - 8) / columns;
  const gap = step >= 5 ? 1 : 0;
  const empty = style('--empty'), full = style('--full'), seed = style('--seed');
  context.font = '12px ui-monospace, monospace';
  context.textBaseline = 'middle';
  rows.forEach((peer, line) => {
    const y = 8 + line * tall;
    context.globalAlpha = 1;
    if (labelled) {
      context.fillStyle = style(peer.behind || peer.slow ? '--slow' : '--soft');
      context.fillText(labelOf(peer), 8, y + tall / 2, kLabelWidth);
    }
    for (let column = 0; column < columns; ++column) {
      const text = peer.columns.slice(2 * column, 2 * column + 2);
      const x = left + column * step;
      context.globalAlpha = peer.left ? 0.4 : 1;
      context.fillStyle = empty;
      context.fillRect(x, y, step - gap, tall - (tall > 4 ? 2 : 1));
      // Who does not report is known by how much it has, not by what.
      const share = text ? parseInt(text, 16) / 255 : peer.complete ? 1 : 0;
      if (share === 0) continue;
      context.globalAlpha *= share === 1 ? 1 : 0.2 + 0.6 * share;
      context.fillStyle = peer.seeds ? seed : full;
      context.fillRect(x, y, step - gap, tall - (tall > 4 ? 2 : 1));
    }
  });
  context.globalAlpha = 1;
  const whole = rows.filter((peer) => peer.complete).length;
  canvas.setAttribute('aria-label', `${count(rows.length, 'peer', 'peers')}, ${whole} of them complete; the table below shows the progress of each`);
}

// ---- the list ----

function matches(...texts) {
  const all = texts.join(' ').toLowerCase();
  return element('filter').value.toLowerCase().split(/\s+/).every((word) => all.includes(word));
}

// The name of an image without a replica's platforms, or undefined. A tag counts before a digest.
const imageOf = (name) => /^[^\s/]+\/[a-z0-9][a-z0-9._/-]*(:[\w.-]+|@sha256:[0-9a-f]+)(?=$|@| --platform )/.exec(name)?.[0];

// An image has the id and the curve of its largest blob that is being fetched, or else of its largest.
function imageRow(name, blobs) {
  const sum = (value) => blobs.reduce((total, blob) => total + (value(blob) || 0), 0);
  const most = (key) => Math.max(...blobs.map((blob) => blob[key] || 0));
  const [lead] = [...blobs].sort((a, b) => Math.sign(b.fetching) - Math.sign(a.fetching) || b.bytes - a.bytes);
  const bytes = sum((blob) => blob.bytes);
  return {
    ...lead, name, bytes, ids: blobs.map((blob) => blob.id), limit: null,
    peers: most('peers'), fetching: most('fetching'), slow: most('slow'), down: sum((blob) => blob.down),
    complete: Math.min(...blobs.map((blob) => blob.complete)), no_source: blobs.some((blob) => blob.no_source),
    completion: lead.fetching ? sum((blob) => blob.bytes * (blob.fetching ? blob.completion : 1)) / bytes : lead.completion
  };
}

const urgencyOf = (row) => row.no_source ? 3 : row.slow ? 2 : Math.sign(row.fetching);

// Takes the blobs of imports out of `images`. An import has a row under its tags, also if the tracker has not sent its swarms.
// The idle digests of a repository that no tag names share one row.
function importRows(imports, images) {
  const rows = [], earlier = new Map();
  imports.forEach(({ name, tags, bytes, complete }, age) => {
    const names = [name, ...tags], [repository, digest] = name.split('@');
    const blobs = names.flatMap((each) => images.get(each) || []);
    for (const each of names) images.delete(each);

    const swarms = blobs.length ? imageRow(name, blobs) : { id: name, fetching: 0, completion: null, curve: [] };
    const row = { ...swarms, name: tags.join(', ') || name, ids: [name, digest, digest.slice(7)], repository, age, complete,
      note: `${bytesText(bytes)}, ${digest.slice(0, 19)}` };
    if (tags.length || urgencyOf(row) || row.ids.slice(1).some(isTyped) || typedText() === name) rows.push(row);
    else if (earlier.has(repository)) earlier.get(repository).push(row);
    else earlier.set(repository, [row]);
  });

  for (const [repository, folded] of earlier) {
    rows.push({ ...folded[0], name: repository, ids: [], age: imports.length, note: count(folded.length, 'earlier digest', 'earlier digests'),
      complete: Math.min(...folded.map((row) => row.complete)) });
  }
  return rows;
}

// The imports of a repository and the versions of a name stand together, the newest first.
const byName = (a, b) => (a.repository || a.name).localeCompare(b.repository || b.name) || (a.age || 0) - (b.age || 0) || (b.added || 0) - (a.added || 0);

// Contents that share a name show their times. An idle one is `earlier` if another is known to be newer.
function markVersions(rows) {
  const versions = new Map();
  for (const row of rows.filter(({ name }) => name)) {
    if (!versions.has(row.name)) versions.set(row.name, []);
    versions.get(row.name).push(row);
  }
  for (const same of [...versions.values()].filter(({ length }) => length > 1)) {
    const newest = Math.max(...same.map((row) => row.added || 0));
    for (const row of same) {
      row.note = `${bytesText(row.bytes)}, ${row.added ? dateText(row.added) : 'time unknown'}`;
      row.earlier = Boolean(row.added) && row.added < newest && !urgencyOf(row) && !isTyped(row.id);
    }
  }
}

function contentsOf({ swarms, others = [], replicas: { imports = [] } }) {
  const rows = [], images = new Map();
  for (const swarm of [...swarms, ...others.map((other) => ({ completion: other.fetching ? 0 : null, curve: [], ...other }))]) {
    const image = imageOf(swarm.name);
    if (image) images.set(image, [...images.get(image) || [], swarm]);
    else rows.push({ ...swarm, ids: [swarm.id] });
  }
  markVersions(rows);
  // Withdrawn digests remain as swarms while agents cache them.
  const requested = new Set(imports.map(({ name }) => name));
  const cached = [...images].filter(([name]) => /^p2p\.invalid\/.*@/.test(name) && !requested.has(name));
  rows.push(...importRows([...imports, ...cached.map(([name, blobs]) => ({ ...imageRow(name, blobs), tags: [] }))], images));
  for (const [name, blobs] of images) rows.push(imageRow(name, blobs));
  return rows.sort((a, b) => urgencyOf(b) - urgencyOf(a) || b.fetching - a.fetching || !a.name - !b.name || byName(a, b));
}

function summaryText(contents, { agents = [], agent_count: hosts, short_count: short }) {
  const running = contents.filter((row) => row.fetching);
  const troubles = [[running.filter((row) => row.slow).length, 'with slow hosts'], [contents.filter((row) => row.no_source).length, 'without a source']];
  const down = agents.filter((host) => host.state === 'down').length;
  return [
    hosts && count(hosts, 'host', 'hosts') + (down ? `, ${down} down` : ''),
    [running.length ? count(running.length, 'transfer', 'transfers') : 'no transfers', ...troubles.filter(([n]) => n).map((each) => each.join(' '))].join(', '),
    short && count(short, 'content lacks copies', 'contents lack copies')
  ].filter(Boolean).join('; ');
}

function makeSwarmRow(id) {
  const row = make('tr');
  const head = make('th');
  head.scope = 'row';
  const link = make('a');
  link.href = `#${id}`;
  head.append(link, make('small'));
  row.append(head);
  cell(row, '', 'wide').append(makeShare());
  const canvas = make('canvas');
  canvas.setAttribute('role', 'img');
  cell(row, '', 'wide').append(canvas);
  cell(row, 'Copies', 'number');
  cell(row, 'Rate', 'number');
  cell(row, 'Utilization', 'number');
  return row;
}

function fillSwarmRow(row, swarm) {
  const [head, share, curve, peers, rate, limit] = row.children;
  const blobs = swarm.ids.length > 1 ? ` in ${swarm.ids.length} blobs` : '';
  setText(head.querySelector('a'), titleOf(swarm));
  setText(head.querySelector('small'), swarm.note || (swarm.chunks ? bytesText(swarm.bytes) + blobs : swarm.name ? '' : 'size unknown'));
  share.querySelector('i').hidden = swarm.completion === null;
  if (swarm.completion === null) {
    setText(share.querySelector('span'), 'seeded');
  } else {
    setShare(share, swarm.completion);
  }
  curve.firstChild.setAttribute('aria-label', swarm.completion === null ? 'no fetches yet' : `${percentText(swarm.completion)} fetched`);
  const fetching = swarm.fetching ? ` + ${swarm.fetching.toLocaleString('en')} fetching` : '';
  setText(peers, swarm.complete.toLocaleString('en') + fetching + (swarm.slow ? `, ${swarm.slow} slow` : ''));
  peers.classList.toggle('slow', Boolean(swarm.slow));
  rate.classList.toggle('slow', Boolean(swarm.no_source));
  setText(rate, swarm.no_source ? 'no source' : swarm.fetching && swarm.reporting ? rateText(swarm.down) : '\u2013');
  setText(limit, limitText(swarm) || '\u2013');
  // On a phone what is not known takes no room.
  curve.classList.toggle('none', swarm.curve.length === 0);
  for (const of of [rate, limit]) of.classList.toggle('none', of.textContent === '\u2013');
}

function drawList(data) {
  drawReplicas(data.replicas);
  drawNames(data.names.filter((name) => matches(name.name)));
  drawHosts(data.replicas);
  element('contents-title').hidden = ['replicas', 'following', 'agents'].every((id) => element(id).hidden);
  element('nobody').hidden = data.swarms.length > 0;
  const contents = contentsOf(data);
  setText(element('totals'), summaryText(contents, data.replicas));
  drawContents(contents.filter((row) => matches(row.name, ...row.ids.filter(isTyped))), data.swarm_count - data.swarms.length - (data.others?.length || 0));
}

const typedText = () => element('filter').value.trim();

// Short words occur in most ids by chance.
function isTyped(id) {
  const text = typedText();
  return text.length >= 4 && id.startsWith(text);
}

// `unknown`: the number of swarms that the tracker has not sent.
function drawContents(contents, unknown) {
  const isUnnamed = (row) => !row.name && !urgencyOf(row);
  const unnamed = contents.filter(isUnnamed).length;
  const folded = element('folded');
  folded.hidden = unnamed <= kMaxUnfolded;
  setText(folded.firstChild, `${count(unnamed, 'idle swarm', 'idle swarms')} without a known name.`);
  setText(folded.lastChild, showsUnnamed ? 'Hide' : 'Show');

  const earlier = contents.filter((row) => row.earlier).length;
  const versions = element('versions');
  versions.hidden = earlier === 0;
  setText(versions.firstChild, `${count(earlier, 'earlier version', 'earlier versions')}.`);
  setText(versions.lastChild, showsVersions ? 'Hide' : 'Show');

  const wanted = contents.filter((row) => (folded.hidden || showsUnnamed || !isUnnamed(row)) && (showsVersions || !row.earlier));
  const rows = wanted.slice(0, kMaxContents);
  element('swarms').hidden = rows.length === 0;
  const body = element('swarms').tBodies[0];
  syncRows(body, rows.map((row) => row.id), makeSwarmRow);
  rows.forEach((row, i) => fillSwarmRow(body.children[i], row));
  brushes(body.querySelectorAll('canvas')).forEach((area, i) => drawCurve(area, rows[i].curve, false));

  const notes = [
    contents.length === 0 && element('filter').value && 'No content matches the filter.',
    wanted.length > rows.length && `The filter finds ${(wanted.length - rows.length).toLocaleString('en')} more.`,
    unknown > 0 && `${count(unknown, 'swarm', 'swarms')} with fewer fetchers cannot be shown.`
  ].filter(Boolean);
  element('more').hidden = notes.length === 0;
  setText(element('more'), notes.join(' '));
}

// ---- replicas ----

function makeTitledRow() {
  const row = make('tr');
  const head = make('th');
  head.scope = 'row';
  head.append(make('span'), make('small'));
  row.append(head);
  return row;
}

function makeShortRow() {
  const row = makeTitledRow();
  cell(row, 'Owner', 'wide');
  cell(row, 'Copies', 'number');
  cell(row, '', 'wide');
  return row;
}

function fillShortRow(row, request) {
  const [head, owner, copies, reason] = row.children;
  setText(head.firstChild, request.name);
  setText(head.lastChild, `${request.id.slice(0, 12)}, ${bytesText(request.bytes)}`);
  setText(owner, request.owner);
  setText(copies, `${request.complete.toLocaleString('en')} of ${request.wanted.toLocaleString('en')}`);
  copies.classList.toggle('slow', request.state !== 'pending');
  setText(reason, request.reason);
}

function drawReplicas(replicas) {
  element('replicas').hidden = !replicas.requests;
  if (!replicas.requests) return;
  const short = replicas.short_count ? `${replicas.short_count.toLocaleString('en')} with too few copies` : 'none with too few copies';
  setText(element('replica-totals'), `${count(replicas.requests, 'content', 'contents')}, ${short}. ` +
    `${bytesText(replicas.used_bytes)} of ${bytesText(replicas.space_bytes)} in use on ${count(replicas.hosts, 'agent', 'agents')}.`);
  element('short').hidden = replicas.short.length === 0;
  const body = element('short').tBodies[0];
  syncRows(body, replicas.short.map((request) => `${request.id} ${request.owner}`), makeShortRow);
  replicas.short.forEach((request, i) => fillShortRow(body.children[i], request));
}

// ---- hosts ----

const ipOf = (address) => address.replace(/^\[(.*)\]:\d+$|^([^:]*):\d+$/, '$1$2');

// A peer on another port than the agent's, such as a fetch without the agent, is named by its IP address, unless hosts share that.
const hostOf = (peer) => hostNames.get(peer.endpoint) || hostNames.get(ipOf(peer.endpoint)) || '';

function takeHostNames(agents) {
  hostNames = new Map();
  hostNamesTime = performance.now();
  // The address of a dead host may belong to another one by now.
  for (const host of agents.filter(({ state }) => state !== 'down' && state !== 'retired'))
    for (const key of [host.address, ipOf(host.address)])
      hostNames.set(key, hostNames.has(key) && hostNames.get(key) !== host.name ? '' : host.name);
}

function makeHostRow() {
  const row = makeTitledRow();
  for (const name of ['Zone', 'Version', 'State']) cell(row, name);
  for (const name of ['Last seen', 'Disk free', 'Replica space', 'Replicas']) cell(row, name, 'number');
  cell(row, '', 'wide slow');
  return row;
}

function setOptional(of, text) {
  setText(of, text || '\u2013');
  of.classList.toggle('none', !text);
}

function fillHostRow(row, host) {
  const [head, zone, version, state, seen, free, space, replicas, problem] = row.children;
  row.className = host.state === 'retired' ? 'left' : '';
  setText(head.firstChild, host.name);
  setText(head.lastChild, host.address);
  setOptional(zone, host.zone);
  setOptional(version, host.version);
  setText(state, host.state);
  state.classList.toggle('slow', host.state === 'down');
  setText(seen, host.last_seen_seconds < 1 ? 'now' : `${timeText(host.last_seen_seconds)} ago`);
  setOptional(free, host.free_bytes === null ? '' : bytesText(host.free_bytes));
  setOptional(space, host.space_bytes || host.used_bytes ? `${bytesText(host.used_bytes)} of ${bytesText(host.space_bytes)}` : '');
  setText(replicas, host.replicas.toLocaleString('en'));
  setText(problem, host.problem || '');
  problem.classList.toggle('none', !host.problem);
}

function drawHosts({ agents = [], agent_count: total = 0 }) {
  element('agents').hidden = agents.length === 0;
  const hosts = agents.filter((host) => matches(host.name, host.address, host.zone, host.state)).slice(0, kMaxHosts);
  const part = total > hosts.length ? ` The table has ${hosts.length} of them, those with problems first; p2p hosts lists all.` : '';
  setText(element('host-totals'), `${count(total, 'agent', 'agents')}.${part}`);
  element('hosts').hidden = hosts.length === 0;
  const body = element('hosts').tBodies[0];
  // Keyed by position: a replaced host and its successor can have the same name and address.
  syncRows(body, hosts.map((_, i) => String(i)), makeHostRow);
  hosts.forEach((host, i) => fillHostRow(body.children[i], host));
}

// ---- names that hosts follow ----

// The newest release has the full colour, each older one less of it.
const kReleaseShades = [1, 0.55, 0.32, 0.18];
const shadeOf = (release, releases) => kReleaseShades[Math.min(releases.length - 1 - releases.indexOf(release), kReleaseShades.length - 1)];
const kStates = ['current', 'fetching', 'waiting', 'failed'];

function makeNameRow() {
  const row = makeTitledRow();
  cell(row, '', 'wide rollout');
  cell(row, '', 'wide');
  const canvas = make('canvas');
  canvas.setAttribute('role', 'img');
  cell(row, '', 'wide').append(canvas, make('small'));
  return row;
}

function makeReleaseLine() {
  const line = make('div', undefined, 'release');
  line.append(make('i'), make('span'));
  return line;
}

function releaseText(release) {
  const states = kStates.filter((state) => release[state]).map((state) => `${release[state].toLocaleString('en')} ${state}`);
  return `release ${release.number}: ${states.join(', ') || count(release.others, 'host', 'hosts')}`;
}

function releaseNumbers(name) {
  const past = name.curve.flatMap(([, hosts]) => hosts.map(([release]) => release));
  return [...new Set([...past, ...name.releases.map((release) => release.number)])].sort((a, b) => a - b);
}

// From left to right, as many hosts at each height as run a release; the newest lies at the bottom.
function drawReleases(area, name) {
  const { curve } = name, releases = releaseNumbers(name);
  if (!area || curve.length === 0) return;
  const { context, width, height } = area;
  const begin = curve[0][0], span = Math.max(-begin, 1);
  const most = Math.max(1, ...curve.map(([, hosts]) => hosts.reduce((sum, [, number]) => sum + number, 0)));
  context.fillStyle = style('--full');
  curve.forEach(([seconds, hosts], i) => {
    const left = (seconds - begin) / span * width;
    const right = i + 1 < curve.length ? (curve[i + 1][0] - begin) / span * width : width;
    let top = height;
    for (const [release, number] of [...hosts].reverse()) {
      const tall = number / most * height;
      top -= tall;
      context.globalAlpha = shadeOf(release, releases);
      context.fillRect(left, top, Math.max(right - left, 1), tall);
    }
  });
  context.globalAlpha = 1;
}

// Each line is a text, and whether it is a warning.
function rolloutLines(rollout) {
  const stage = rollout.stage ? `canary stage ${rollout.stage} of ${rollout.stages}` : '';
  const state = { canary: ` is in ${stage}`, promoted: ' is promoted', failed: ` has failed${stage && ` in ${stage}`}` };
  const lines = [[`release ${rollout.release}${state[rollout.state] || ''}`, rollout.state === 'failed']];
  if (rollout.halted) lines.push(['halted, waiting for:', true]);
  else if (rollout.state === 'canary' && rollout.bake_left_seconds) lines.push([`${timeText(rollout.bake_left_seconds)} of bake time left`, false]);
  if (rollout.stalled_seconds >= kShownStall) lines.push([`no progress for ${timeText(rollout.stalled_seconds)}`, true]);
  for (const { host, why } of rollout.problems) lines.push([`${host || 'a host without a name'}: ${why}`, true]);
  if (rollout.failed > rollout.problems.length) lines.push([`${rollout.failed} hosts have failed; p2p releases --json lists all`, true]);
  return lines;
}

function fillRollout(of, rollout) {
  const lines = rolloutLines(rollout);
  syncRows(of, lines.map((_, i) => String(i)), () => make('div'));
  lines.forEach(([text, warns], i) => {
    setText(of.children[i], text);
    of.children[i].classList.toggle('slow', warns);
  });
}

function fillNameRow(row, name) {
  const [head, rollout, lines, over] = row.children;
  fillRollout(rollout, name.rollout);
  setText(head.querySelector('span'), name.name);
  setText(head.querySelector('small'), count(name.hosts, 'host', 'hosts'));
  const releases = releaseNumbers(name);
  const newest = [...name.releases].reverse();
  syncRows(lines, newest.map((release) => String(release.number)), makeReleaseLine);
  newest.forEach((release, i) => {
    lines.children[i].firstChild.style.opacity = shadeOf(release.number, releases);
    setText(lines.children[i].lastChild, releaseText(release));
    lines.children[i].className = release.failed ? 'release slow' : 'release';
  });
  over.firstChild.setAttribute('aria-label', newest.map(releaseText).join('; '));
  setText(over.lastChild, name.curve.length ? `last ${timeText(-name.curve[0][0])}` : '');
}

function drawNames(names) {
  element('following').hidden = names.length === 0;
  const body = element('names').tBodies[0];
  syncRows(body, names.map((name) => name.id), makeNameRow);
  names.forEach((name, i) => fillNameRow(body.children[i], name));
  brushes(body.querySelectorAll('canvas')).forEach((area, i) => drawReleases(area, names[i]));
}

// ---- one swarm ----

function secondsLeft(swarm) {
  let missing = 0;
  for (const peer of swarm.members)
    if (!peer.complete && peer.percent !== null) missing += (100 - peer.percent) / 100 * swarm.bytes;
  return swarm.down > 0 && swarm.bytes > 0 && missing > 0 ? missing / swarm.down : null;
}

function factsOf(swarm) {
  const facts = [['Fetched', swarm.completion === null ? 'no fetches yet' : percentText(swarm.completion)]];
  facts.push(['Complete', `${swarm.finished.toLocaleString('en')} of ${count(swarm.fetchers, 'fetcher', 'fetchers')}`]);
  facts.push(['Seeders', swarm.seeders.toLocaleString('en')]);
  if (swarm.no_source) facts.push(['Problem', 'no source']);
  if (swarm.added) facts.push(['Added', dateText(swarm.added)]);
  if (swarm.chunks) facts.push(['Size', bytesText(swarm.bytes)], ['Chunks', swarm.chunks.toLocaleString('en')]);
  if (swarm.reporting && swarm.fetching) {
    const part = swarm.reporting < swarm.peers ? ` from ${swarm.reporting} of ${swarm.peers}` : '';
    facts.push([`Throughput${part}`, rateText(swarm.down)]);
  }
  if (limitText(swarm)) facts.push(['Utilization', limitText(swarm)]);
  const left = secondsLeft(swarm);
  if (left !== null && swarm.reporting === swarm.peers) facts.push(['Time left', `about ${timeText(left)}`]);
  return facts;
}

function drawFacts(swarm) {
  const list = element('facts');
  const facts = factsOf(swarm);
  while (list.children.length > facts.length) list.lastChild.remove();
  facts.forEach(([name, value], i) => {
    let fact = list.children[i];
    if (!fact) {
      fact = make('div');
      fact.append(make('dt'), make('dd'));
      list.append(fact);
    }
    setText(fact.firstChild, name);
    setText(fact.lastChild, value);
  });
}

function stateOf(peer) {
  if (peer.left) return [peer.complete ? 'left, complete' : 'left', 'left'];
  if (peer.part) return ['has a part', ''];
  if (peer.seeds) return ['seeding', ''];
  if (peer.complete) return ['complete', ''];
  if (peer.behind && peer.slow) return ['slow and behind', 'slow'];
  if (peer.behind) return ['behind', 'slow'];
  if (peer.slow) return ['slow', 'slow'];
  return ['fetching', ''];
}

// Those that were here and are not any more stay, after those that are. Where as many have become
// complete as are new among the complete and have gone, those that have gone were complete.
function takeMembers(swarm) {
  const now = new Map(swarm.members.map((peer) => [peer.id, peer]));
  const going = [...members.values()].filter((peer) => !peer.left && !now.has(peer.id));
  const finishing = swarm.members.filter((peer) => peer.complete && !peer.seeds && !members.get(peer.id)?.complete);
  const unfinished = going.filter((peer) => !peer.complete);
  if (last && swarm.finished - last.finished >= finishing.length + unfinished.length)
    for (const peer of unfinished) Object.assign(peer, { complete: true, percent: 100, columns: '' });
  for (const [id, peer] of members)
    if (!now.has(id)) now.set(id, { ...peer, left: true, reports: false, behind: false, slow: false });
  const gone = [...now.values()].filter((peer) => peer.left);
  for (const peer of gone.slice(0, Math.max(0, gone.length - kMaxLeft))) now.delete(peer.id);
  // What is not reported this time was a moment ago.
  for (const [id, peer] of now)
    if (!peer.columns && !peer.complete && members.has(id)) peer.columns = members.get(id).columns;
  members = now;
}

function makeMemberRow() {
  const row = makeTitledRow();
  cell(row, 'Zone');
  cell(row, '', 'wide').append(makeShare());
  cell(row, 'Download', 'number');
  cell(row, 'Upload', 'number');
  cell(row, 'State');
  return row;
}

function fillMemberRow(row, peer) {
  const [head, zone, share, down, up, state] = row.children;
  row.className = peer.seeds ? 'seeds' : '';
  const host = hostOf(peer);
  setText(head.firstChild, host || peer.endpoint);
  setText(head.lastChild, host ? peer.endpoint : '');
  setOptional(zone, peer.zone);
  setShare(share, peer.percent === null ? null : peer.percent / 100);
  setText(down, peer.reports && !peer.complete ? rateText(peer.down) : '\u2013');
  setText(up, peer.reports ? rateText(peer.up) : '\u2013');
  for (const of of [down, up]) of.classList.toggle('none', of.textContent === '\u2013');
  const [text, className] = stateOf(peer);
  setText(state, text);
  state.className = className;
}

function drawSwarm(swarm) {
  const title = titleOf(swarm);
  document.title = `${title} - p2p tracker`;
  setText(element('name'), title);
  setText(element('id'), `swarm ${swarm.id}`);
  setText(element('totals'), count(swarm.peers, 'peer', 'peers'));
  drawFacts(swarm);
  const curve = element('curve');
  curve.setAttribute('aria-label', swarm.completion === null ? 'no fetches yet' : `${percentText(swarm.completion)} fetched after ${timeText(swarm.curve.length ? swarm.curve[swarm.curve.length - 1][0] : 0)}`);
  drawCurve(brushes([curve])[0], swarm.curve, true);
  const rows = [...members.values()];
  drawPicture(element('picture'), rows, swarm.chunks);
  const body = element('members').tBodies[0];
  syncRows(body, rows.map((peer) => peer.id), makeMemberRow);
  rows.forEach((peer, i) => fillMemberRow(body.children[i], peer));
  const unseen = swarm.peers - swarm.members.length;
  element('sampled').hidden = unseen <= 0;
  setText(element('sampled'), `${count(unseen, 'more peer is', 'more peers are')} not shown; the list is a sample.`);
}

// ---- asking ----

function draw() {
  if (last) (shown ? drawSwarm : drawList)(last);
}

function trouble(text) {
  element('trouble').hidden = !text;
  setText(element('trouble'), text);
}

async function ask() {
  clearTimeout(timer);
  if (document.hidden) return;
  const question = ++asking;
  let wait = kAskEvery;
  try {
    const answer = await fetch(shown ? `api/swarms/${shown}` : 'api/swarms', { cache: 'no-store' });
    const data = answer.ok ? await answer.json() : null;
    if (data && !shown) data.names = (await (await fetch('api/names', { cache: 'no-store' })).json()).names || [];
    if (data && (!shown || performance.now() - hostNamesTime > kHostNamesMaxAge)) {
      data.replicas = await (await fetch('api/replicas', { cache: 'no-store' })).json();
      takeHostNames(data.replicas.agents || []);
    }
    if (question !== asking) return;
    if (data) {
      if (shown) takeMembers(data);
      last = data;
      trouble('');
      draw();
    } else {
      trouble(answer.status === 404 ? 'This swarm has no peers any more.' : `The tracker responded with status ${answer.status}.`);
    }
  } catch (error) {
    if (question !== asking) return;
    trouble('The tracker is unreachable. Showing stale data; retrying.');
    wait = kAskAgainAfter;
  }
  timer = setTimeout(ask, wait);
}

function show() {
  const id = location.hash.slice(1);
  shown = /^[0-9a-f]{64}$/.test(id) ? id : null;
  last = null;
  members = new Map();
  document.title = 'p2p tracker';
  element('list').hidden = shown !== null;
  element('swarm').hidden = shown === null;
  trouble('');
  ask();
}

element('filter').addEventListener('input', draw);
element('folded').lastChild.addEventListener('click', () => {
  showsUnnamed = !showsUnnamed;
  draw();
});
element('versions').lastChild.addEventListener('click', () => {
  showsVersions = !showsVersions;
  draw();
});
window.addEventListener('hashchange', show);
window.addEventListener('resize', draw);
document.addEventListener('visibilitychange', ask);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', draw);
show();
