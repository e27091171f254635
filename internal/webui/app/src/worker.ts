// The SharedWorker: one change stream for all tabs of this browser.
import { Hub, type HubMessage } from './api/hub.ts';

const hub = new Hub();
const ports = new Set<MessagePort>();

addEventListener('connect', e => {
  const port = (e as MessageEvent).ports[0]!;
  ports.add(port);
  port.postMessage({} satisfies HubMessage); // confirms to the tab that the worker has started
  port.onmessage = m => {
    if (m.data === 'bye') {
      hub.handleMessage(port, { api: hub.api, subscriptions: [] });
      ports.delete(port);
      port.close();
    } else hub.handleMessage(port, m.data);
  };
});

const reportErrorToTabs = (text: string) => {
  for (const port of ports) port.postMessage({ error: text } satisfies HubMessage);
};
addEventListener('error', e => reportErrorToTabs(`${e.message} (${e.filename}:${e.lineno})`));
addEventListener('unhandledrejection', e => reportErrorToTabs(String(e.reason?.stack ?? e.reason)));
