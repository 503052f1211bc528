// Shows snapshots that are opened from JupyterLab's file browser: with `browse()`, in a kernel without a notebook.
//
// It also goes to the failed cell of a runbook, and reloads a file that is open already when a link leads to it.
//
// JupyterLab loads this file directly, so there is nothing to build. It has the form of a container of webpack's module
// federation: an object with `init`, which gets the shared modules, and `get`.
//
// The file itself is never sent to the browser. The kernel reads it (snapkit/jupyter/viewer.py).

"use strict";

(() => {
  const NAME = "Nomad snapshot"; // the name of the file type, and of the viewer under "Open With"
  const SNAPSHOT = /\.(snap(\.age)?|tgz)$/i; // The example in the documentation of the API saves `snapshot.tgz`.
  const STORIES = { actions: "Compare snapshots", first: "What happened" }; // a view of changes -> its title
  const WIDGET_MANAGER = "@jupyter-widgets/jupyterlab-manager";
  const ICON = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24" width="16">
    <path class="jp-icon3 jp-icon-selectable" fill="#616161"
      d="M12 2 20.5 6.7 12 11.4 3.5 6.7zM3 8.2 11.2 12.8V22L3 17.4zM21 8.2 12.8 12.8V22L21 17.4z"/>
    </svg>`;
  const STYLE = `
    .snapkit-Viewer { background: var(--jp-layout-color1); overflow: auto; padding: 8px 12px; }
    .snapkit-Viewer .jp-OutputArea-output { padding: 0; }
    .snapkit-Viewer .jp-OutputPrompt, .snapkit-Viewer .jp-OutputArea-promptOverlay { display: none; }
    .snapkit-Viewer .snapkit-browser .snapkit-panes { min-height: max(472px, 100vh - 310px); }`;

  let scope; // name of a module -> version -> an object with `get` and `loaded`

  /** Return a module of JupyterLab. Like webpack, prefer the version that is loaded already, then the newest. */
  async function shared(name) {
    const versions = scope[name];
    if (!versions) throw new Error(`JupyterLab has no ${name}.`);
    const newestLast = new Intl.Collator("en", { numeric: true }).compare;
    const found = Object.keys(versions).sort(newestLast);
    const chosen = versions[found.find((version) => versions[version].loaded) ?? found.at(-1)];
    chosen.loaded = 1;
    return (await chosen.get())();
  }

  async function makePlugin() {
    const names = ["application", "apputils", "coreutils", "docregistry", "filebrowser", "launcher", "outputarea"];
    const [{ ILayoutRestorer }, apputils, { PathExt, URLExt }, documents, files, { ILauncher }, outputs] =
      await Promise.all(names.map((name) => shared(`@jupyterlab/${name}`)));
    const [icons, { ServerConnection }, rendering, { Panel }, { Signal }] = await Promise.all(
      ["@jupyterlab/ui-components", "@jupyterlab/services", "@jupyterlab/rendermime", "@lumino/widgets", "@lumino/signaling"]
        .map(shared),
    );
    const { UUID } = await shared("@lumino/coreutils"); // `crypto.randomUUID` needs HTTPS or localhost
    const { ICommandPalette, MainAreaWidget, SessionContext, WidgetTracker, showErrorMessage } = apputils;

    /** A page with the browser of some files. `view` is a key of STORIES, or "" for a single file.
     * The path of a directory ends with a slash. */
    class Page extends Panel {
      constructor({ commands, serviceManager }, rendermime, view, paths) {
        super();
        Object.assign(this, { view, paths, _commands: commands, _services: serviceManager, _rendermime: rendermime });
        this.addClass("snapkit-Viewer");
        this._createSession();
        window.addEventListener("pagehide", (this._leave = () => this._endKernel()));
        this.node.addEventListener("snapkit-reopen", () => this.readAgain()); // the button of static/kernel.js
        serviceManager.contents.fileChanged.connect(this._followRename, this);
        this.read();
      }

      /** Begin to start a kernel, and add the area for its output. */
      _createSession() {
        const { paths } = this;
        const { contents, kernelspecs: specsManager, sessions: sessionManager } = this._services;
        // The kernel works in the directory above, because the directory of a snapshot may be evidence.
        this._folder = PathExt.dirname(paths[0].endsWith("/") ? paths[0] : PathExt.dirname(paths[0]));
        const path = PathExt.join(this._folder, UUID.uuid4()); // a page has its own kernel
        // By the end of this name, snapkit/jupyter/server.py knows that the kernel needs PYTHONSAFEPATH.
        const name = `${PathExt.basename(paths[0])} (snapkit viewer)`;
        this._session = new SessionContext({
          ...{ sessionManager, specsManager, path, name, type: "snapkit" },
          kernelPreference: { shouldStart: true, canStart: true, autoStartDefault: true, shutdownOnDispose: true },
        });
        const urlResolver = new rendering.RenderMimeRegistry.UrlResolver({ path, contents });
        const own = this._rendermime.clone({ resolver: urlResolver });
        const context = { sessionContext: this._session, urlResolver, saveState: new Signal(this) };
        this._output = new outputs.OutputArea({ model: new outputs.OutputAreaModel({ trusted: true }), rendermime: own });
        this.addWidget(this._output);
        this._started = this._start({ ...context, model: { getMetadata() {} } }, own);
      }

      _disposeSession() {
        this._output.dispose();
        this._widgets?.dispose();
        this._session.dispose();
      }

      /** Read the files again: in a new kernel if this one is gone, can't be reached, or `hasMoved`. */
      readAgain(hasMoved = false) {
        // The second half of a double click would start another kernel.
        return (this._renewing ??= this._renew(hasMoved)
          .then(() => void this.read())
          .catch((error) => showErrorMessage(NAME, error.message))
          .finally(() => (this._renewing = undefined)));
      }

      async _renew(hasMoved) {
        await this._started.catch(() => {});
        if (this._hasKernel && !hasMoved) return;
        await this._services.contents.get("", { content: false }).catch(() => {
          throw new Error("The Jupyter server does not answer. Start it and try again, or reload this page.");
        });
        if (this.isDisposed) return;
        this._disposeSession();
        this._createSession();
      }

      /** Whether the kernel is there. A restarted one does not count, because it may still be starting or stopping. */
      get _hasKernel() {
        const isGone = this.node.querySelector('[data-kernel="gone"]');
        return !isGone && this._session.session?.kernel?.connectionStatus === "connected";
      }

      /** Follow a file or a directory that was renamed or moved in JupyterLab. */
      _followRename(_, { type, oldValue, newValue }) {
        if (type !== "rename") return;
        const isMoved = (path) => `${path}/`.startsWith(`${oldValue.path}/`);
        if (!this.paths.some(isMoved)) return;
        this.paths = this.paths.map((path) => (isMoved(path) ? newValue.path + path.slice(oldValue.path.length) : path));
        Promise.resolve(this._renewing).then(() => this.readAgain(true));
      }

      /** Start the kernel, and connect the widgets to it. */
      async _start(context, rendermime) {
        if (!scope[WIDGET_MANAGER] || !window._JUPYTERLAB.anywidget) {
          throw new Error("The viewer needs anywidget and ipywidgets in the environment of the Jupyter server.");
        }
        const { registerWidgetManager } = await shared(WIDGET_MANAGER);
        this._widgets = registerWidgetManager(context, rendermime, []);
        const undecided = await this._session.initialize();
        if (undecided) await new apputils.SessionContextDialogs().selectKernel(this._session);
      }

      /** Shut down the kernel when the user leaves JupyterLab. */
      _endKernel() {
        if (!this._session.session) return;
        const settings = ServerConnection.makeSettings();
        const url = URLExt.join(settings.baseUrl, "api", "sessions", this._session.session.id);
        ServerConnection.makeRequest(url, { method: "DELETE", keepalive: true }, settings);
      }

      /** Read the files, and show their browser. */
      async read() {
        const names = this.paths.map((path) => PathExt.relative(this._folder, path));
        // Python files in the kernel's directory may be evidence too, and must not be imported.
        const code = `
          import sys
          sys.path[:] = [folder for folder in sys.path if folder not in ("", ".")]
          from IPython.display import clear_output
          try:
              from snapkit.jupyter.viewer import show, view_of, write_notebook
          except ImportError as error:
              clear_output(wait=True)
              print(f"This kernel can't show snapshots ({error}). Install nomad-snapkit and ipywidgets in its Python.")
          else:
              try:
                  page = show(*${JSON.stringify(names)}, view=${JSON.stringify(this.view)})
              finally:
                  clear_output(wait=True)  # "Opening …" and the progress indicator stay until here
              display(view_of(page))`;
        const output = this._output;
        const say = (text) => output.model.add({ output_type: "stream", name: "stdout", text });
        this._output.model.clear();
        const sayOpening = () => say(`Opening ${names.join(", ")} …`);
        sayOpening();
        try {
          await this._started;
          if (output.isDisposed) return;
          const shown = outputs.OutputArea.execute(code.replaceAll("\n          ", "\n"), this._output, this._session);
          sayOpening(); // `execute()` has removed it
          await shown;
        } catch (error) {
          const reason = this._hasKernel ? error.message : `${error.message} Click “Read again” above.`;
          if (!output.isDisposed) say(`\nThe snapshot was not opened. ${reason}`);
        }
      }

      /** Interrupt the kernel. */
      stop() {
        return this._session.session?.kernel?.interrupt();
      }

      /** Open a notebook with the same view. */
      async openNotebook() {
        if (!this._hasKernel) throw new Error("This page has no kernel. Click “Read again” first.");
        const asked = { code: "", silent: true, store_history: false, user_expressions: { written: "write_notebook()" } };
        const { content } = await this._session.session.kernel.requestExecute(asked).done;
        const { written } = content.user_expressions ?? {};
        if (written?.status !== "ok") throw new Error(written?.evalue ?? "The snapshot is not open yet.");
        const path = PathExt.join(this._folder, written.data["application/json"].name);
        await this._commands.execute("docmanager:open", { path, factory: "Notebook" });
      }

      /** Add the buttons of a page to its toolbar. */
      fill(toolbar) {
        const add = (name, options, act) => {
          const onClick = () => act().catch((error) => showErrorMessage(NAME, error.message));
          toolbar.addItem(name, new icons.ToolbarButton({ ...options, onClick }));
        };
        let opening; // The second half of a double click would write another notebook.
        const openOnce = () => (opening ??= this.openNotebook().finally(() => (opening = undefined)));
        add("notebook", { label: "Open in a notebook" }, openOnce);
        add("stop", { icon: icons.stopIcon, tooltip: "Stop reading" }, async () => this.stop());
        add("again", { icon: icons.refreshIcon, tooltip: "Read again" }, () => this.readAgain());
      }

      dispose() {
        if (this.isDisposed) return;
        window.removeEventListener("pagehide", this._leave);
        this._disposeSession();
        super.dispose();
      }
    }

    /** Ask the server to copy the course, and return the path of its first notebook. */
    async function copyCourse() {
      const settings = ServerConnection.makeSettings();
      const url = URLExt.join(settings.baseUrl, "snapkit", "course");
      const response = await ServerConnection.makeRequest(url, { method: "POST" }, settings);
      if (!(response.headers.get("content-type") ?? "").includes("json")) {
        throw new Error(
          "This Jupyter server does not know snapkit: run `jupyter server extension enable snapkit.jupyter.server` " +
            "where it is installed, and start the server again.",
        );
      }
      const { message, path } = await response.json();
      if (!response.ok) throw new Error(message);
      return path;
    }

    function refuse() {
      throw new Error("A snapshot is not saved from here: copy or download it in the file browser.");
    }

    /** A document without content, so that nothing can be changed or saved. */
    class Model extends documents.DocumentModel {
      toString() {
        refuse();
      }

      toJSON() {
        refuse();
      }
    }

    class ModelFactory extends documents.TextModelFactory {
      get name() {
        return "snapkit";
      }

      get fileFormat() {
        return null; // JupyterLab then asks for no content
      }

      createNew(options) {
        return new Model(options);
      }
    }

    class ViewerFactory extends documents.ABCWidgetFactory {
      constructor(makePage, options) {
        super(options);
        this._makePage = makePage;
      }

      createNewWidget(context) {
        const content = this._makePage("", [context.localPath]);
        const widget = new documents.DocumentWidget({ content, context });
        content.fill(widget.toolbar);
        context.ready.then(() => context.fileChanged.connect(() => content.readAgain()));
        return widget;
      }
    }

    /** Give JupyterLab the metadata of a file as read-only. Otherwise it would save a checkpoint, a second copy. */
    function provider(drive) {
      return {
        get: async (path) => ({ ...(await drive.get(path, { content: false, type: "file" })), writable: false }),
        save: async () => refuse(),
      };
    }

    function activate(app, rendermime, restorer, browsers, launcher, palette) {
      const { docRegistry, serviceManager } = app;
      const makePage = (view, paths) => new Page(app, rendermime, view, paths);
      const { defaultDrive } = serviceManager.contents;
      if (!defaultDrive.contentProviderRegistry) return; // JupyterLab before 4.4 would load the complete file
      document.head.appendChild(document.createElement("style")).textContent = STYLE;
      const icon = new icons.LabIcon({ name: "snapkit:snapshot", svgstr: ICON });
      docRegistry.addFileType({
        name: "nomad-snapshot",
        displayName: NAME,
        extensions: [".snap", ".snap.age", ".tgz"],
        mimeTypes: [],
        contentType: "file",
        fileFormat: "base64",
        icon,
      });
      defaultDrive.contentProviderRegistry.register("snapkit", provider(defaultDrive));
      // The server creates a directory for checkpoints when it lists them. The directory of a snapshot may be evidence.
      const list = defaultDrive.listCheckpoints.bind(defaultDrive);
      defaultDrive.listCheckpoints = async (path) => (SNAPSHOT.test(path) ? [] : list(path));
      docRegistry.addModelFactory(new ModelFactory());
      const factory = new ViewerFactory(makePage, {
        name: NAME,
        modelName: "snapkit",
        fileTypes: ["nomad-snapshot"],
        defaultFor: ["nomad-snapshot"],
        readOnly: true,
        contentProviderId: "snapkit",
      });
      const tracker = new WidgetTracker({ namespace: "snapkit" });
      factory.widgetCreated.connect((_, widget) => {
        widget.title.icon = icon;
        widget.title.iconLabel = NAME;
        widget.context.pathChanged.connect(() => tracker.save(widget));
        tracker.add(widget);
      });
      docRegistry.addWidgetFactory(factory);
      restorer?.restore(tracker, {
        command: "docmanager:open",
        args: ({ context }) => ({ path: context.path, factory: NAME }),
        name: ({ context }) => context.path,
      });
      if (browsers) addCommands(app, makePage, icon, restorer, browsers, launcher, palette);
    }

    /** Add the commands to the launcher, the palette and the menu of the file browser. */
    function addCommands({ commands, contextMenu, shell }, makePage, icon, restorer, browsers, launcher, palette) {
      const stories = new WidgetTracker({ namespace: "snapkit-stories" });
      const browser = () => browsers.tracker.currentWidget;
      const pathsOf = (models) => Array.from(models ?? [], ({ path }) => path).filter((path) => SNAPSHOT.test(path));
      const selected = () => pathsOf(browser()?.selectedItems());
      const isFolder = ({ type }) => type === "directory";
      const selectedFolders = () => Array.from(browser().selectedItems()).filter(isFolder).map(({ path }) => `${path}/`);
      const show = (view, paths) => commands.execute("snapkit:story", { view, paths: [...paths].sort() });

      /** Let the reader choose snapshots in a dialog, and return their paths. */
      async function choose(title) {
        const { manager, path } = browser().model;
        const filter = ({ path }) => (SNAPSHOT.test(path) ? {} : null);
        const choice = files.FileDialog.getOpenFiles({ manager, defaultPath: path, title, filter });
        const timer = setInterval(() => {
          const first = document.querySelector(".jp-Dialog .jp-DirListing-itemText[tabindex='0']");
          first?.focus(); // Tab does not lead into the list of this dialog
          if (first) clearInterval(timer);
        }, 50);
        return pathsOf((await choice.finally(() => clearInterval(timer))).value);
      }

      const actions = {
        open: {
          label: "Open a snapshot",
          caption: "See the state of the cluster, and whether the backup is valid",
          icon,
          async run() {
            for (const path of await choose("Open a snapshot")) {
              await commands.execute("docmanager:open", { path, factory: NAME });
            }
          },
        },
        compare: {
          label: STORIES.actions,
          caption: "See what changed between two snapshots",
          icon: icons.copyIcon,
          inMenu: () => (selected().length === 1 ? "Compare with…" : STORIES.actions),
          async run(paths) {
            if (paths.length === 0) paths = await choose("Choose two snapshots (hold Ctrl for the second)");
            if (paths.length === 1) paths = [...paths, ...(await choose(`Compare ${paths[0].split("/").pop()} with`))];
            if (paths.length > 1) await show("actions", paths);
          },
        },
        happened: {
          label: STORIES.first,
          caption: "See suspicious changes by priority, and all user actions",
          icon: icons.historyIcon,
          inMenu: () => STORIES.first,
          async run(paths) {
            if (paths.length === 0) paths = await choose("Choose one snapshot or more (hold Ctrl)");
            if (paths.length > 0) await show("first", paths);
          },
        },
        course: {
          label: "Course",
          caption: "Learn to read and restore backups: six exercises",
          icon: icons.editIcon,
          async run() {
            await commands.execute("docmanager:open", { path: await copyCourse() });
          },
        },
      };
      Object.entries(actions).forEach(([name, { label, caption, icon, inMenu, run }], rank) => {
        const command = `snapkit:${name}`;
        commands.addCommand(command, {
          label: ({ isMenu }) => (isMenu ? inMenu() : label),
          caption,
          icon,
          execute: ({ paths, isTile }) =>
            run(paths ?? (isTile ? [] : selected())).catch((error) => showErrorMessage(NAME, error.message)),
        });
        launcher?.add({ command, category: `${NAME}s`, args: { isTile: true }, rank });
        palette?.addItem({ command, category: `${NAME}s` });
        if (inMenu) {
          const selector = '.jp-DirListing-item[data-file-type="nomad-snapshot"]';
          contextMenu.addItem({ command, args: { isMenu: true }, selector, rank: 0 });
        }
      });
      commands.addCommand("snapkit:happened-in-folder", {
        label: STORIES.first,
        icon: icons.historyIcon,
        execute: () => show("first", selectedFolders()),
      });
      const folder = '.jp-DirListing-item[data-isdir="true"]';
      contextMenu.addItem({ command: "snapkit:happened-in-folder", selector: folder, rank: 0 });
      commands.addCommand("snapkit:story", {
        execute: ({ view, paths }) => {
          const id = ["snapkit", view, ...paths].join(" ");
          // The shell of Notebook 7 takes only one widget, which has the tabs "Files" and "Running".
          const treeTabs = shell.currentWidget?.hasClass("jp-TreePanel") ? shell.currentWidget : null;
          if (!stories.find((story) => story.id === id)) {
            const content = makePage(view, paths);
            const story = new MainAreaWidget({ content });
            Object.assign(story.title, { caption: paths.join("\n"), closable: true, label: STORIES[view] });
            story.title.icon = view === "first" ? icons.historyIcon : icons.copyIcon;
            content.fill(story.toolbar);
            story.id = id;
            if (treeTabs) treeTabs.addWidget(story);
            else shell.add(story);
            stories.add(story);
          }
          if (treeTabs) treeTabs.currentWidget = stories.find((story) => story.id === id);
          else shell.activateById(id);
        },
      });
      restorer?.restore(stories, {
        command: "snapkit:story",
        args: ({ content: { view, paths } }) => ({ view, paths }),
        name: ({ id }) => id,
      });
    }

    return {
      id: "snapkit:viewer",
      description: "Shows what is in a snapshot of HashiCorp Nomad.",
      autoStart: true,
      requires: [rendering.IRenderMimeRegistry],
      optional: [ILayoutRestorer, files.IFileBrowserFactory, ILauncher, ICommandPalette],
      activate,
    };
  }

  /** In a notebook that asks for it, show the failed cell after Run All, or else the last one, which has the summary. */
  async function makeErrorPlugin() {
    const { NotebookActions } = await shared("@jupyterlab/notebook");
    const running = new WeakSet(); // the notebooks whose latest run has had no error yet

    function goToError(_, { notebook, cell, error }) {
      // The cells after the failed one are aborted, and their errors have no name.
      if (!error?.errorName || !notebook.model?.getMetadata("snapkit")?.scroll_to_errors) return;
      if (!running.delete(notebook)) return; // On a busy machine, later cells can run and fail too.
      notebook.activeCellIndex = notebook.widgets.indexOf(cell);
      // scrollToCell() would put the cursor into the cell, where a pasted token would be saved.
      notebook.scrollToItem(notebook.activeCellIndex, "start").catch(() => {});
    }

    // A script in the output can't do this: JupyterLab does not render a cell that is far from the view.
    function goToSummary(_, { notebook, cell, success }) {
      if (!success || !running.has(notebook) || !notebook.model?.getMetadata("snapkit")?.scroll_to_errors) return;
      const last = notebook.widgets.length - 1;
      if (cell === notebook.widgets[last]) notebook.scrollToItem(last, "start").catch(() => {});
    }

    return {
      id: "snapkit:errors",
      description: "Scrolls to the failed step of a runbook, or to its summary.",
      autoStart: true,
      activate() {
        NotebookActions.executionScheduled.connect((_, { notebook }) => running.add(notebook));
        NotebookActions.executed.connect(goToError);
        NotebookActions.executed.connect(goToSummary);
      },
    };
  }

  /** JupyterLab only switches to the tab of a linked file, although a widget or a cell may have written it again. */
  const linkPlugin = {
    id: "snapkit:links",
    description: "Reloads an open file when a link in an output leads to it.",
    autoStart: true,
    activate({ commands, shell }) {
      commands.commandExecuted.connect((_, { id, args }) => {
        if (id !== "rendermime:handle-local-link") return;
        for (const widget of shell.widgets("main")) {
          const { context } = widget;
          if (context?.path !== args.path || !context.isReady || context.model.dirty) continue;
          // A notebook would lose its widgets, and a snapshot its selection.
          if (context.contentsModel.type === "notebook" || SNAPSHOT.test(context.path)) continue;
          // Without the update, a page is redrawn a second later. JupyterLab itself reports a file that is gone.
          context.revert().then(() => widget.update(), console.debug);
        }
      });
    },
  };

  window._JUPYTERLAB = window._JUPYTERLAB ?? {};
  window._JUPYTERLAB.snapkit = {
    init(modules) {
      scope = modules;
    },
    async get() {
      const plugins = await Promise.all([makePlugin(), makeErrorPlugin(), linkPlugin]);
      return () => ({ __esModule: true, default: plugins });
    },
  };
})();
