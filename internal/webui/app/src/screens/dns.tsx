// A query to the DNS server of the agent, and why it has no result.
import { useEffect, useState } from 'preact/hooks';
import { get, path } from '../api/http.ts';
import type { Instance } from '../api/types.ts';
import { authorize, controlled, ruleFor, type Need } from '../api/rights.ts';
import { arrange, dig, explain, subject, type Answer, type Context, type Reason, type Subject } from '../cluster/lookup.ts';
import { plural, took } from '../cluster/text.ts';
import { param, setParams } from '../ui/router.ts';
import { Facts, plain } from '../ui/words.tsx';
import { Command } from '../ui/commandline.tsx';

const types = ['A', 'AAAA', 'SRV', 'TXT', 'ANY', 'CNAME', 'NS', 'PTR', 'SOA'];

interface Result {
  answer: Answer;
  why?: Reason;
}

async function query(name: string, type: string, signal: AbortSignal): Promise<Result> {
  const answer = await get<Answer>('ctl/dns', { query: { name, type }, signal });
  if (answer.Answers.length > 0) return { answer };
  const s = subject(name, answer.Domains);
  return { answer, why: explain(answer, s, await context(s, signal)) };
}

/** Reads what explains an answer without records. The token may not be allowed to. */
async function context(s: Subject, signal: AbortSignal): Promise<Context> {
  if (s.kind !== 'service' && s.kind !== 'node') return {};
  const read = <T,>(path: string, dc: string) => get<T>(path, { dc, signal }).catch(() => undefined);
  const datacenters = s.dc ? await read<string[]>('catalog/datacenters', '') : undefined;
  if (datacenters && !datacenters.includes(s.dc)) return { datacenters };
  const instances = s.kind === 'service' ? await read<Instance[]>(path`health/service/${s.name}`, s.dc) : undefined;
  const node = s.kind === 'node' ? !!(await read<{ Node: unknown } | null>(path`catalog/node/${s.name}`, s.dc))?.Node : undefined;
  if (!controlled.value || node || instances?.length) return { datacenters, instances, node };
  const needs: Need[] = [{ resource: 'node', name: s.kind === 'node' ? s.name : '', access: 'read' }];
  if (s.kind === 'service') needs.unshift({ resource: 'service', name: s.name, access: 'read' });
  const lacks = (await authorize(needs, { dc: s.dc }).catch(() => [])).filter(v => !v.allow).map(v => ruleFor(v)).join(' ');
  return { datacenters, instances, node, lacks };
}

/** The records that matter, and the others on request. */
function Records({ of }: { of: Answer }) {
  const [all, setAll] = useState(false), { first, others } = arrange(of);
  const rows = all ? [...first, ...others] : first;
  return (
    <>
      {rows.length > 0 && <div class="scroll" tabIndex={0} role="group" aria-label="Records">
        <table class="plain records">
          <thead><tr><th>Name</th><th>Type</th><th class="right">TTL</th><th>Data</th></tr></thead>
          <tbody>{rows.map((r, i) => <tr key={i}><td>{plain(r.Name)}</td><td>{r.Type}</td><td class="right">{r.TTL} s</td><td>{plain(r.Data)}</td></tr>)}</tbody>
        </table>
      </div>}
      {!all && others.length > 0 && <button type="button" class="more" onClick={() => setAll(true)}>Show {plural(others.length, rows.length > 0 ? 'more record' : 'record')}: {[...new Set(others.map(r => r.Type))].join(', ')}</button>}
    </>
  );
}

export default function DNS() {
  const name = param('name').value, type = param('type').value;
  const [text, setText] = useState(name), [result, setResult] = useState<Result>(), [failure, setFailure] = useState(''), [again, setAgain] = useState(0);
  useEffect(() => {
    setText(name);
    setFailure('');
    if (!name) return setResult(undefined);
    const stop = new AbortController();
    query(name, type, stop.signal).then(setResult, e => stop.signal.aborted || (setResult(undefined), setFailure(e.message)));
    return () => stop.abort();
  }, [name, type, again]);
  const a = result?.answer;
  // Without a type, the agent tries several; only one with records is worth its name.
  const asked = type || (a && a.Answers.length > 0 ? a.Type : '');
  return (
    <>
      <form class="tools" onSubmit={e => {
        e.preventDefault();
        setAgain(again + 1);
        setParams({ name: text.trim() });
      }}>
        <input class="name" value={text} onInput={e => setText(e.currentTarget.value)} placeholder="web.service.consul" aria-label="Name" spellcheck={false} autocapitalize="off" />
        <select aria-label="Type" value={type} onChange={e => setParams({ type: e.currentTarget.value })}>
          <option value="">any type</option>
          {types.map(t => <option key={t}>{t}</option>)}
        </select>
        <button type="submit" class="main">Ask</button>
      </form>
      {!name && <p class="notice">Asks the DNS server of this agent. web.service.consul finds the healthy instances of a service, n1.node.consul the address of a node.</p>}
      {failure && <p class="notice lost" role="status">{plain(failure)}</p>}
      {a && <>
        <Facts of={[['Answer', a.Code], ['Type', asked], ['Took', took(a.Seconds * 1000)], ['Size', `${a.Size} B`]]} />
        {result.why && <p role="status">{plain(result.why.text)}</p>}
        {result.why?.token && controlled.value && <>
          <p>With access control, the agent answers only what its DNS token may read. This gives it one:</p>
          <Command text="ctl acl token create -templated-policy builtin/dns" />
          <Command text="ctl acl set-agent-token dns SECRET_OF_THE_NEW_TOKEN" />
        </>}
        <Records of={a} key={`${a.Name} ${a.Type}`} />
        <Command text={dig(a, asked)} />
      </>}
    </>
  );
}
