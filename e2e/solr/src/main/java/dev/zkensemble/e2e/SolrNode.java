package dev.zkensemble.e2e;

import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** One node of SolrCloud on port 8983, with the smallest default configuration. The argument is the connection string. */
public final class SolrNode {
    private SolrNode() {}

    public static void main(String[] arguments) throws Exception {
        Path home = Files.createTempDirectory("home");
        Path configuration = Files.createTempDirectory("conf");
        Files.writeString(home.resolve("solr.xml"),
                "<solr><solrcloud><int name='hostPort'>8983</int><str name='hostContext'>solr</str>"
                        + "<str name='host'>127.0.0.1</str></solrcloud></solr>");
        Files.writeString(configuration.resolve("solrconfig.xml"),
                "<config><luceneMatchVersion>9.12</luceneMatchVersion><updateHandler><updateLog/></updateHandler>"
                        + "<requestHandler name='/select' class='solr.SearchHandler'/></config>");
        Files.writeString(configuration.resolve("managed-schema.xml"),
                "<schema name='ids' version='1.7'><uniqueKey>id</uniqueKey>"
                        + "<fieldType name='text' class='solr.StrField'/><field name='id' type='text'/>"
                        + "<fieldType name='long' class='solr.LongPointField'/><field name='_version_' type='long'/></schema>");
        System.setProperty("solr.default.confdir", configuration.toString());
        System.setProperty("zkHost", arguments[0]);
        new JettySolrRunner(home.toString(), JettyConfig.builder().setPort(8983).build()).start();
        Thread.currentThread().join();
    }
}
